package witness

import (
	"time"
)

// This file decides how a running cluster starts or stops using the witness. The record and the
// Raft log can't be updated atomically, so the order of the writes matters.
//
// Invariant: while the record names a cluster, that cluster grants nothing without a lease.
// Otherwise a candidate could see no heartbeats and take over while the cluster is still granting
// locks. To add the witness, a leader therefore writes a blank record, then commits that leaders
// need a lease, and only then writes the first heartbeat. To release the witness, it blanks the
// record first and commits afterwards. See adding.pml and release.pml in tests/model.
//
// The one exception is Cluster.MayRemove, which lets a durable cluster grant without a lease while
// the record still names it. That relies on the takeover of a durable record needing Reform, which
// isn't always true of a record in the state Stopped. MayRemove describes the gap.

// maxProvisional caps the witness timeout used for a provisional lease. A leader that is adding the
// witness runs on such a lease until its first heartbeat. The cap is long enough for three calls to
// a slow witness, but short enough that the lease soon expires if another cluster has replaced the
// blank record that the leader wrote.
const maxProvisional = 20 * time.Second

// ReadyToAdd reports whether a running cluster should start using the witness now. A new cluster
// does so at the end of its grace period instead, because until then it relies on the roll call to
// rule out other clusters.
func (c Cluster) ReadyToAdd(allHaveWitness bool) bool {
	return allHaveWitness && c.Open && !c.InGracePeriod
}

// AddStep is what a leader should do next to add the witness.
type AddStep uint8

// The possible results of Cluster.AddStep.
const (
	// AwaitOtherCluster means do nothing for now. The recorded cluster may still have holders, or may
	// belong to another service that is restarting.
	AwaitOtherCluster AddStep = iota
	// JoinOtherCluster means commit that our leaders need a lease, even though the record names
	// another cluster. Our cluster can never get a lease, so all of its members then abandon it. That
	// is harmless, because our cluster hasn't granted any locks.
	JoinOtherCluster
	// WriteBlank means write a record that names no cluster, and then commit that leaders need a
	// lease. The write proves that this process has write access. If the write fails, the cluster
	// keeps running without the witness.
	WriteBlank
	// UseOwn means commit that leaders need a lease without writing the record first, because the
	// record already names this cluster.
	UseOwn
)

// AddStep returns what c's leader should do to add the witness, given the record s that it just
// read.
func (c Cluster) AddStep(s ObservedRecord) AddStep {
	// Measure how long the recorded cluster has gone without a heartbeat. Don't count time during
	// which our own calls failed, because that cluster's leader may have been unable to write then
	// too.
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

// Clashes reports whether the record belongs to a cluster other than c, and c's leader has seen
// that cluster's heartbeat advance.
func (c Cluster) Clashes(s ObservedRecord) bool {
	return !s.Cluster.IsZero() && s.Cluster != c.ID && s.Advanced == s.Cluster
}

// Blank returns the record that c's leader writes over the current record to reserve the witness
// before c starts using it. The new record has c as its Owner, but names no cluster as the lease
// holder.
func (c Cluster) Blank(was Record, own Settings) Record {
	r := was.successor(own)
	r.Owner = c.ID
	// Keep the Released state until c's first heartbeat, because the cluster that released the record
	// may still be granting locks without the witness.
	if was.State == Released {
		r.State = Released
	}
	return r
}

// Provisional returns the lease that c's leader runs on after committing that it needs a lease,
// until it writes its first heartbeat. timeout is the leader's witness timeout. The lease counts
// from the start of the swap that wrote the blank record.
//
// Invariant: c's first heartbeat is written after this lease starts, with at least this lease's
// timeouts and, once c is granting locks, at least this lease's ceiling. A candidate that waits out
// that heartbeat has therefore waited out this lease too.
func (c Cluster) Provisional(timeout, sessionTTL time.Duration) Lease {
	r := Record{Cluster: c.ID, Ceiling: c.LastFence + micros(MinTimeout)}
	return r.Lease(Timeouts{Timeout: min(timeout, maxProvisional), SessionTTL: sessionTTL})
}

// MayRelease reports whether c may stop using the witness. clock is the leader's current time.
//
// Invariant: the clock has caught up with the last fencing token before the record is released.
// Without a witness, the next cluster derives its tokens from the clock alone, and would otherwise
// start too low.
func (c Cluster) MayRelease(clock time.Time) bool {
	grants := c.Open && !c.InGracePeriod && !c.Ended
	return c.Witnessed && grants && uint64(max(0, clock.UnixMicro())) >= c.LastFence
}

// Released returns the record that c's leader writes over the current record when c stops using the
// witness.
func (c Cluster) Released(was Record, own Settings) Record {
	r := c.Blank(was, own)
	r.State = Released
	r.RecentJobs, r.OmittedJobs = nil, 0 // heartbeats stop, so this job state would go stale
	return r
}

// MayRemove reports whether a leader that has no witness configured may commit that c no longer
// uses one. Such a leader can't update the record, so the record keeps naming c while heartbeats
// stop. This is only allowed for a durable cluster that is past its grace period, because taking
// over a durable record normally requires Reform.
//
// That protection has a gap. If c was shut down gracefully and then restarted with no witness
// configured, the record still says Stopped, and a process without a DataDir may take it over
// without Reform (Facts.recordNeedsReform). Only the pre-takeover probe prevents this, so if that
// process can't reach c, both clusters grant locks.
func (c Cluster) MayRemove(noVoterHasWitness bool) bool {
	return c.Durable && !c.InGracePeriod && noVoterHasWitness
}

// RunsWithout reports whether the process knows that its cluster is granting locks without using
// the witness.
func (f Facts) RunsWithout() bool {
	isInformed := f.Leads || f.HasReport() && !f.Report.OldLeader
	return isInformed && f.HasGranted && !f.Witnessed
}
