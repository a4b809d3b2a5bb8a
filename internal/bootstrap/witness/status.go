package witness

import (
	"cmp"
	"time"
)

// Status is what one process knows of its witness. It is zero if the process has none.
type Status struct {
	Timeout time.Duration // the WitnessTimeout that counts; not zero if the process has a witness
	// InUse says that the record names the cluster of this process. That is not so during a rolling
	// update that adds the witness, or while the process has no cluster.
	InUse bool
	// Watching says that the fields below are up to date: this process leads, has no leader, or is a
	// voter or a standby that gets them from its leader.
	Watching    bool
	LastSuccess time.Time     // the end of the last call that has succeeded, or zero
	LeaseLeft   time.Duration // for how long this process could lead without another call
	LeaseLength time.Duration // of the lease that one beat of this process gives
	Takeovers   uint64        // of the group
	Failing     bool          // the calls of the witness fail, here or at the leader
	Error       string        // why the witness fails, as a whole sentence; "" if it works

	// TakeoverAt says when a takeover is due, if the beats have stopped. A proof of death makes it
	// earlier.
	TakeoverAt time.Time
	// OtherCluster has the servers of a cluster that beats in the record, and that this process does
	// not join. It may belong to another service with the same Group.
	OtherCluster []Server
}

// Status returns the state of the process for an operator. failure says why its own calls fail, or
// is "".
func (f Facts) Status(failure string, leaseLeft time.Duration) Status {
	s := Status{
		Timeout: f.Timeout(), InUse: f.namesOwnCluster(), Watching: f.Watches(),
		LastSuccess: f.Seen.At, LeaseLength: leaseLength(f.Settings.Timeout), Takeovers: f.Seen.Takeovers,
		TakeoverAt: f.expectedTakeover(),
	}
	if f.sharesRecord() {
		s.OtherCluster = f.Seen.Servers
	}
	follows := f.hasLeader() && !f.Leads
	switch r := f.Report; {
	case follows && (!f.HasReport() || r.OldLeader):
		s.Watching = false
	case follows && r.Witnessed: // a follower rarely calls the witness itself
		s.InUse = true
		s.Timeout = r.Timeout
		s.Takeovers = max(s.Takeovers, r.Takeovers)
		s.LastSuccess = r.LastSuccess
		failure = cmp.Or(failure, r.Error)
	case follows:
		s.InUse = false
	}
	if f.Settings.ChoosesTimeout {
		s.LeaseLength = leaseLength(s.Timeout)
	}
	if s.Watching {
		s.LeaseLeft = leaseLeft
		s.Failing = failure != ""
		s.Error = failure
	}
	return s
}

// expectedTakeover returns when this process or another one takes over, or zero if none will.
func (f Facts) expectedTakeover() time.Time {
	switch wait := f.Wait(); {
	case wait == ForOwnTakeover:
		at, _ := f.TakeoverAt()
		return at
	case wait == ForOtherTakeover && !f.recordNeedsReform(): // the others have read the same beats
		return f.leaseEnd()
	}
	return time.Time{}
}

// sharesRecord reports whether the process has seen another cluster beat in the record, and either
// leads its own without the witness or cannot join that one.
func (f Facts) sharesRecord() bool {
	if f.Leads {
		goesOnWithout := f.HasGranted && !f.Witnessed
		return goesOnWithout && !f.Seen.HasEnded() && Cluster{ID: f.Cluster}.Clashes(f.Seen)
	}
	return f.SeesForeignCluster() && f.Wait() == ForContact
}
