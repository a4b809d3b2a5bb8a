package witness

import (
	"time"
)

// A follower may be elected while the witness is down, and then needs a lease at once. It may also
// have been configured with another witness than its cluster.
//
// This file says what a process with a leader does. It asks that leader for the lease, and verifies
// that both have the same witness.

// VerifyAttempts is how often a process misses a beat that the witness has acknowledged to the
// leader, before it stops. One miss may come from a takeover between the beat and the read.
const VerifyAttempts = 3

// Report is what a leader tells a member about the witness.
type Report struct {
	Lease     Lease // what is left of the leader's lease; Cluster is set also without one
	Witnessed bool  // the cluster has committed the witness
	Beaten    bool  // the witness has acknowledged a beat that began after the request

	// These are for the operator.
	Timeout     time.Duration // in the record
	Takeovers   uint64
	LastSuccess time.Time
	Error       string // why the leader's calls fail, or ""

	// OldLeader says that the leader runs a release that sends no Report, so Witnessed is a guess.
	OldLeader bool
}

// HasReport reports whether f.Report is about the cluster of the process.
func (f Facts) HasReport() bool { return !f.Cluster.IsZero() && f.Report.Lease.Cluster == f.Cluster }

// Unverified reports whether the process has still to show that it can use its cluster's record.
func (f Facts) Unverified() bool { return f.LacksBeat() || f.LacksWrite() }

// LacksBeat reports whether the process may have another record than its cluster, such as a copy.
// It would take that record over at its first loss of the leader, and the cluster would go on.
func (f Facts) LacksBeat() bool { return f.mustVerify() && f.Seen.Advanced != f.Cluster }

// LacksWrite reports whether the process may become a leader that cannot beat.
func (f Facts) LacksWrite() bool { return f.mustVerify() && f.Settings.MayVote && !f.MayWrite }

func (f Facts) mustVerify() bool {
	needsNone := f.Leads || f.HasReport() && !f.Report.Witnessed
	return !f.Cluster.IsZero() && !needsNone
}

// NextAsk returns when the process asks its leader again. ok is false if it has no reason to.
func (f Facts) NextAsk(last Attempt) (next time.Time, ok bool) {
	mayHaveLeader := f.hasLeader() || f.Leaving && f.MayLead // Leave has ended its session
	if f.Leads || !f.Open || !mayHaveLeader {
		return next, false
	}
	w := f.Settings.Timeout
	switch {
	case last.Cluster != f.Cluster, last.Platform != f.Settings.Server.Platform:
		return f.Now, true
	case f.Unverified():
		return last.Ended.Add(f.waitingPause(last)), true
	case f.MayLead && last.Failed:
		return last.Ended.Add(retryPause(w)), true
	case f.MayLead:
		return last.Began.Add(BeatEvery(w)), true
	case !f.HasReport() || !f.Report.Witnessed: // the cluster may add the witness later
		return last.Ended.Add(f.waitingPause(last)), true
	}
	return next, false
}
