package witness

import (
	"time"
)

// The record may name a cluster only while its leaders need a lease. Otherwise a process would take
// a silent record over while that cluster grants. So a cluster adds the witness in three steps: a
// blank record, the commit that its leaders need a lease, and the first beat. It releases the
// witness in the opposite order: a blank record, and then the commit.

// maxProvisional bounds the timeout of a provisional lease. That covers three calls of a slow
// witness, and does not last long if another cluster has replaced the blank record.
const maxProvisional = 20 * time.Second

// ReadyToAdd reports whether a running cluster adds the witness now. A new cluster does that at the
// end of its grace period instead, because until then it needs the roll call.
func (c Cluster) ReadyToAdd(allHaveWitness bool) bool {
	return allHaveWitness && c.Open && !c.InGracePeriod
}

// Adding says how a leader adds the witness.
type Adding uint8

// The ways to add the witness.
const (
	// AwaitOtherCluster changes nothing, because the recorded cluster may still have holders, or may
	// belong to another service that restarts.
	AwaitOtherCluster Adding = iota
	// JoinOtherCluster commits the witness although the record names another cluster. All members
	// then give up this cluster, which costs nothing, because it has granted no lock.
	JoinOtherCluster
	// WriteBlank writes a record without a cluster before the commit. That shows that this process
	// may write. If it may not, the cluster keeps working as before.
	WriteBlank
	// UseOwn commits, because the record names this cluster already.
	UseOwn
)

// Adding returns how the leader of c adds the witness. It has just read s.
func (c Cluster) Adding(s Seen) Adding {
	// The other leader may have been unable to write while the calls of this one failed.
	silentFor := s.At.Sub(later(s.UnchangedSince, s.WorksSince))
	otherMayRun := !s.Vacant()
	otherHasExpired := !s.IsDurable() && silentFor >= s.Timeout+s.SessionTTL
	otherMayRestart := c.Clashes(s) && silentFor < s.SessionTTL
	switch {
	case s.Cluster == c.ID:
		return UseOwn
	case otherMayRun && c.InGracePeriod:
		return JoinOtherCluster
	case otherMayRun && !otherHasExpired, otherMayRestart && !c.InGracePeriod:
		return AwaitOtherCluster
	}
	return WriteBlank
}

// Clashes reports whether the leader of c has seen the recorded cluster beat, which is another one.
func (c Cluster) Clashes(s Seen) bool {
	return !s.Cluster.IsZero() && s.Cluster != c.ID && s.Advanced == s.Cluster
}

// Blank returns the record without a cluster with which the leader of c replaces was.
func (c Cluster) Blank(was Record, own Settings) Record {
	r := was.successor(own)
	r.Owner = c.ID
	if was.State == Released { // until the first beat, because its last owner may still grant
		r.State = Released
	}
	return r
}

// Provisional returns the lease that carries the leader of c from the commit to its first beat. It
// counts from the start of the swap of the blank record. It is safe, because each record of c is
// written later, with at least these values. timeout is that of the leader.
func (c Cluster) Provisional(timeout, sessionTTL time.Duration) Lease {
	r := Record{Cluster: c.ID, Ceiling: c.LastFence + micros(MinTimeout)}
	return r.Lease(Times{Timeout: min(timeout, maxProvisional), SessionTTL: sessionTTL})
}

// MayRelease reports whether c may go on without the witness. clock is that of its leader. It must
// have passed the fences, because without a witness only the clock carries them to a next cluster.
func (c Cluster) MayRelease(clock time.Time) bool {
	grants := c.Open && !c.InGracePeriod && !c.Ended
	return c.Witnessed && grants && uint64(max(0, clock.UnixMicro())) >= c.LastFence
}

// Released returns the record with which the leader of c gives was up.
func (c Cluster) Released(was Record, own Settings) Record {
	r := c.Blank(was, own)
	r.State = Released
	r.RecentJobs, r.OmittedJobs = nil, 0 // no beat keeps them up to date any more
	return r
}

// MayRemove reports whether a leader without a witness commits that c no longer uses one. That is
// safe for a durable cluster that grants, because no process with a DataDir takes its record over
// without Reform.
func (c Cluster) MayRemove(noVoterHasWitness bool) bool {
	return c.Durable && !c.InGracePeriod && noVoterHasWitness
}

// RunsWithout reports whether the process knows that its cluster grants locks without the witness.
func (f Facts) RunsWithout() bool {
	isInformed := f.Leads || f.HasReport() && !f.Report.OldLeader
	return isInformed && f.HasGranted && !f.Witnessed
}
