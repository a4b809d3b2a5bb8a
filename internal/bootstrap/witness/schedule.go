package witness

import (
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// A leader must call the witness often enough to keep its lease, and a large fleet must not
// overload it. This file has the intervals and the timeouts of all calls.

// The times of the witness are parts of its timeout, W, but they do not grow without a bound. So a
// longer W adds all its time to the outage that goes unnoticed. That is the lease of 0.8 W, less
// one beat, one request of the voter that leads next, and one call that hangs. Each of the three
// takes up to one interval between beats. With W = 20 s, that leaves 16 s − 3 × 2.5 s = 8.5 s.
const (
	beatPart  = 8  // interval between two beats
	retryPart = 32 // pause after a failed call
	maxBeat   = 5 * time.Second

	// noticeBeats is how many beats a leader must miss after a challenge. They cover a call that
	// hangs, the pause after it, a read and a swap.
	noticeBeats = 4

	// RequestedBeatPause is the least time between two beats that new processes have asked for.
	RequestedBeatPause = time.Second / 4
)

const (
	// waitingPause is the pause between two calls of a process that waits for a change. It does not
	// grow with W, because the change can come at any time.
	waitingPause = time.Second
	// proofPause replaces it for the few processes that collect a proof of death, until that seems
	// to fail. The survivors need about a second to give up their cluster.
	proofPause = 250 * time.Millisecond
	// searchEach spreads the reads of processes without a leader. Together they make at most 50 reads
	// a second, until each one waits for half of W.
	searchEach = 20 * time.Millisecond
	// maxLifetime ends a call that hangs. It allows a driver to try several hosts.
	maxLifetime = 30 * time.Second
)

// BeatEvery returns the interval between two beats, if W is w.
func BeatEvery(w time.Duration) time.Duration { return min(w/beatPart, maxBeat) }

// WritersBeatEvery is BeatEvery for the leader that has written r. Release v0.2.0, which writes no
// stamp, does not bound the interval.
func (r Record) WritersBeatEvery(w time.Duration) time.Duration {
	if r.Stamp == 0 && !r.Vacant() {
		return w / beatPart
	}
	return BeatEvery(w)
}

func retryPause(w time.Duration) time.Duration { return min(w/retryPart, waitingPause) }

// Timeout returns W: that of the recorded cluster, or else that of the process.
func (f Facts) Timeout() time.Duration {
	if f.Seen.Vacant() {
		return f.Settings.Timeout
	}
	return f.Seen.Timeout
}

// MaxCalls bounds the calls of a process that may overlap them. A further call replaces the newest
// one.
const MaxCalls = 4

// MayOverlap reports whether the process begins a call while an earlier one runs. Most do not,
// because each call holds a connection of a store that is in trouble. But the lease of a leader
// runs out, and so does the time of a server that leaves.
func (f Facts) MayOverlap() bool { return f.Leads || f.Leaving }

// Limits bound one call. They differ because a process cannot tell a dead connection from a slow
// one. After Wait the call counts as failed, but an answer within Lifetime is still taken.
type Limits struct{ Wait, Lifetime time.Duration }

// CallLimits returns the limits of the next call. lastTook is the duration of the last call that
// has succeeded, so that a witness that is only slow does not count as failing.
//
// A slow server may die, so the wait keeps half of leaseLeft for further attempts, unless the
// witness needs that time for one call. leaseLeft is 0 without a lease.
//
// A call may outlive its wait, and a late acknowledgement still counts. So with W = 20 s, a leader
// keeps its lease although calls take 4 s. Its successor may need four calls for its first beat, so
// it can bear only 2 s. A dead idle connection costs the leader one wait, which is about one beat.
// But if calls took over 6 s just before, the wait is so long that grants may pause for a few
// seconds.
func CallLimits(w, lastTook, leaseLeft time.Duration) Limits {
	lifetime := min(2*w, maxLifetime)
	patience := 2 * lastTook
	if leaseLeft > 0 {
		// The call may hold the only connection, which the next one needs in time.
		lifetime = min(w/5*3, maxLifetime)
		patience = min(patience, max(leaseLeft/2, lastTook+lastTook/4))
	}
	wait := max(BeatEvery(w), min(w/4, waitingPause), patience)
	return Limits{Wait: min(wait, lifetime), Lifetime: lifetime}
}

// Single returns l for a call that no other may overlap. It ends sooner, so that a dead connection
// is replaced. Each of the expired calls before it doubles its time, so that a slow witness works.
func (l Limits) Single(expired int) Limits {
	lifetime := 2 * l.Wait
	for range expired {
		lifetime = min(2*lifetime, l.Lifetime)
	}
	return Limits{Wait: l.Wait, Lifetime: min(lifetime, l.Lifetime)}
}

// Watches reports whether the process follows the state of the witness. A standby does so too,
// because it can be promoted and elected while the witness is down.
func (f Facts) Watches() bool { return f.MayLead || !f.hasLeader() }

// Attempt describes the last round of a process that does not lead.
type Attempt struct {
	Cluster      wire.UUID        // of the process, when the round began
	Platform     PlatformIdentity // likewise
	RollPassed   bool             // likewise
	Began, Ended time.Time
	Failed       bool
	Jitter       float64 // random, from 0 to 1
}

// waitingPause returns the pause of a process that waits for a change, as its whole fleet may do.
func (f Facts) waitingPause(last Attempt) time.Duration {
	spread := min(time.Duration(max(f.FleetSize, f.Seen.Processes))*searchEach, f.Timeout()/2)
	return waitingPause + time.Duration(last.Jitter*float64(spread))
}

// NextRead returns when the process reads again. ok is false if no read is planned.
func (f Facts) NextRead(last Attempt) (next time.Time, ok bool) {
	w := f.Settings.Timeout
	switch {
	case f.Leads || !f.Watches():
		return next, false
	case last.Began.Before(f.LeaderSilent): // a takeover counts from this read
		return f.LeaderSilent.Add(proofPause), true
	case f.hasLeader() && f.Failing:
		return last.Ended.Add(BeatEvery(w)), true
	case f.hasLeader(): // this read only tells the operator of a voter that could not lead for long
		return last.Ended.Add(w), true
	}
	// It waits first, because most elections are over within the pause.
	due := []time.Time{later(f.LeaderLost, last.Ended).Add(f.waitingPause(last))}
	if f.MayLead && last.Ended.Before(f.LeaderLost) { // its last read may not show it as a server
		due = append(due, f.LeaderLost.Add(proofPause))
	}
	if f.RollPassed && !last.RollPassed {
		due = append(due, last.Ended)
	}
	hasJustGivenUp := last.Cluster != f.Cluster
	if f.disprovesOne() && (hasJustGivenUp || f.Now.Sub(f.LeaderLost) < f.Settings.SessionTTL) {
		due = append(due, last.Ended.Add(proofPause))
	}
	if at, veto := f.TakeoverAt(); veto == NoVeto {
		steps := []time.Time{f.challengeTime(), at}
		if f.Settings.HasPlatform && f.MayLead {
			steps = append(steps, f.terminationsCountAt())
		}
		due = append(due, slices.DeleteFunc(steps, func(t time.Time) bool { return !t.After(last.Began) })...)
	}
	return slices.MinFunc(due, time.Time.Compare), true
}

// Round describes the last round of a leader.
type Round struct {
	Cluster       Cluster
	Timeout, Took time.Duration
	Failed        bool // the round has ended with an error
	WitnessFails  bool // the cause lies in the calls of the witness
	LeaseLeft     time.Duration
}

// AfterRound is what a leader does after a Round.
type AfterRound struct {
	Pause    time.Duration
	Stalled  bool // the cluster grants nothing until the witness works again
	HandOver bool // another voter should lead, if it reaches the witness
}

// Next returns what follows r.
func (r Round) Next() AfterRound {
	w := r.Timeout
	switch {
	case !r.Cluster.Witnessed || r.Cluster.ID.IsZero():
		return AfterRound{Pause: min(BeatEvery(w), waitingPause)}
	case !r.Failed:
		return AfterRound{Pause: BeatEvery(w) - r.Took}
	}
	return AfterRound{
		Pause:   retryPause(w),
		Stalled: r.WitnessFails && r.LeaseLeft == 0,
		// A handover interrupts the cluster, so the leader first waits until half of its lease is over.
		HandOver: r.WitnessFails && r.LeaseLeft < w*2/5,
	}
}
