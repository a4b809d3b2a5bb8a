package record

import (
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// This file defines the intervals and timeouts for all witness calls. A leader must call often
// enough to keep its lease, but a large fleet must not overload the witness.

// The heartbeat interval and the retry backoff are fractions of the witness timeout, W, up to a
// cap. Increasing W beyond that point doesn't make calls less frequent. It lets the cluster ride
// out longer witness outages, at the cost of a longer wait before a takeover.
//
// A lease lasts 0.8 W, but three delays of up to one heartbeat interval each can use part of it:
// the age of the last heartbeat, the age of the next leader's copy of the lease, and one hung call.
// What remains is the longest outage that goes unnoticed. With W = 20 s, that is 16 s − 3 × 2.5 s =
// 8.5 s.
const (
	beatPart  = 8  // the heartbeat interval is 1/8 of the witness timeout
	retryPart = 32 // the backoff after a failed call is 1/32 of the witness timeout
	maxBeat   = 5 * time.Second

	// challengeHeartbeats is how many heartbeat intervals a leader gets to write a heartbeat after a
	// candidate has challenged it by announcing a takeover. That is enough for a hung call, the
	// backoff after it, a read and a swap.
	challengeHeartbeats = 4

	// MinRequestedInterval rate-limits the early heartbeats that members can request from the leader.
	// It is the minimum time from the start of the previous heartbeat.
	MinRequestedInterval = time.Second / 4
)

const (
	// pollInterval is the delay between calls while a process waits for something to change. It
	// doesn't scale with the witness timeout, because the change can happen at any time.
	pollInterval = time.Second
	// proofInterval replaces pollInterval for the few processes that are trying to take over early by
	// proving that the old servers are dead. They go back to pollInterval once a proof looks unlikely.
	// The interval is short because a surviving server counts as gone once it abandons its cluster,
	// which takes only about a second.
	proofInterval = 250 * time.Millisecond
	// jitterPerProcess spreads out the reads of processes that have no leader. The maximum random
	// delay between reads is this value times the number of processes, capped at half the witness
	// timeout. Below that cap, the whole fleet averages fewer than 100 reads per second.
	jitterPerProcess = 20 * time.Millisecond
	// maxLifetime caps how long a hung call runs before it is cancelled. It leaves a database driver
	// time to try several hosts.
	maxLifetime = 30 * time.Second
)

// HeartbeatInterval returns the interval between heartbeats for the witness timeout w.
func HeartbeatInterval(w time.Duration) time.Duration { return min(w/beatPart, maxBeat) }

// WriterInterval returns the heartbeat interval of the leader that wrote r. Release v0.2.0,
// recognizable by its missing nonce, doesn't cap the interval.
func (r Record) WriterInterval(w time.Duration) time.Duration {
	if r.Nonce == 0 && !r.Vacant() {
		return w / beatPart
	}
	return HeartbeatInterval(w)
}

func retryBackoff(w time.Duration) time.Duration { return min(w/retryPart, pollInterval) }

// Timeout returns the witness timeout in effect. This is the value in the record, or this process's
// configured value if the record gives no cluster a lease.
func (f Facts) Timeout() time.Duration {
	if f.Seen.Vacant() {
		return f.Settings.Timeout
	}
	return f.Seen.Timeout
}

// MaxCalls limits how many witness calls a leader or a departing process may have running
// concurrently. At the limit, starting a new call cancels the most recent one.
const MaxCalls = 4

// MayOverlap reports whether the process may start a call while an earlier one is still running.
// Most processes may not, because each call ties up a connection to a store that is already
// struggling. Leaders and departing servers may, because they are racing against a deadline.
func (f Facts) MayOverlap() bool { return f.Leads || f.Leaving }

// Limits holds the two timeouts for a witness call. There are two because a process can't tell a
// dead connection from a slow one. Once the Wait timeout passes, the call is treated as failed, but
// a response that arrives before the Lifetime timeout is still used.
type Limits struct{ Wait, Lifetime time.Duration }

// CallLimits returns the limits for the next witness call, given the witness timeout W, the
// duration of the last successful call, and the time left on the lease (0 if there is no lease).
//
// The wait grows with the duration of the last call, so that a witness that is merely slow isn't
// treated as failing. A slow database server may also die, so the wait leaves half of the remaining
// lease for retries, unless a single call needs that time.
//
// A call may outlive its wait, and a late acknowledgement still counts. For example, with W = 20 s:
//
//   - A leader keeps its lease even if calls take 4 s.
//   - A newly elected leader can only tolerate 2 s per call, because its first heartbeat may need
//     four calls.
//   - A dead idle connection costs the leader one wait, or about one heartbeat interval. If calls
//     were taking over 6 s just before, the wait is so long that grants may stall for a few
//     seconds.
func CallLimits(w, lastTook, leaseLeft time.Duration) Limits {
	lifetime := min(2*w, maxLifetime)
	patience := 2 * lastTook
	if leaseLeft > 0 {
		lifetime = HeartbeatLifetime(w)
		patience = min(patience, max(leaseLeft/2, lastTook+lastTook/4))
	}
	wait := max(HeartbeatInterval(w), min(w/4, pollInterval), patience)
	return Limits{Wait: min(wait, lifetime), Lifetime: lifetime}
}

// HeartbeatLifetime returns the lifetime of a call under a lease. That call may be holding the only
// connection to the store. If it hangs, it is cancelled early enough for the next one to renew the
// lease.
func HeartbeatLifetime(w time.Duration) time.Duration { return min(w/5*3, maxLifetime) }

// Single returns the limits for a witness call that must not overlap with other calls. It shortens
// the call's lifetime, so that a dead connection is replaced sooner. The lifetime then doubles for
// each preceding call that timed out, up to l.Lifetime, so that calls to a slow witness eventually
// succeed.
func (l Limits) Single(expired int) Limits {
	lifetime := 2 * l.Wait
	for range expired {
		lifetime = min(2*lifetime, l.Lifetime)
	}
	return Limits{Wait: l.Wait, Lifetime: min(lifetime, l.Lifetime)}
}

// Watches reports whether the process monitors the witness. Voters and leaderless processes do. So
// do standbys, because they can be promoted and elected during a witness outage.
func (f Facts) Watches() bool { return f.MayLead || !f.hasLeader() }

// failureDelaysVote reports whether the leader may be withholding this process's vote because its
// witness calls failed. Only a successful call clears the failure, and until the cluster uses the
// witness, a process that has a leader but no Raft role has no other reason to make one.
func (f Facts) failureDelaysVote() bool {
	return f.Failing && f.Settings.MayVote && !f.Report.Witnessed
}

// Attempt describes the most recent iteration of a non-leader's loop that reads the record or
// requests the lease.
type Attempt struct {
	Cluster      wire.UUID        // the process's cluster when the attempt began
	Platform     PlatformIdentity // the process's platform identity when the attempt began
	RollPassed   bool             // the roll call had already passed when the attempt began
	Began, Ended time.Time
	Failed       bool
	Jitter       float64 // random, from 0 to 1
}

// pollDelay returns pollInterval plus a jitter that grows with the fleet size, because the whole
// fleet may be polling.
func (f Facts) pollDelay(last Attempt) time.Duration {
	spread := min(time.Duration(max(f.FleetSize, f.Seen.Processes))*jitterPerProcess, f.Timeout()/2)
	return pollInterval + time.Duration(last.Jitter*float64(spread))
}

// NextRead returns when the process should next read the record. ok is false if no read is needed.
func (f Facts) NextRead(last Attempt) (next time.Time, ok bool) {
	w := f.Settings.Timeout
	switch {
	case f.Leads, !f.Watches() && !f.failureDelaysVote():
		return next, false
	// Raft stopped hearing from the leader after our last read. Read again soon, because the countdown
	// to a takeover only starts once we have read the leader's final heartbeat.
	case last.Began.Before(f.LeaderSilent):
		return f.LeaderSilent.Add(proofInterval), true
	case f.hasLeader() && f.Failing:
		return last.Ended.Add(HeartbeatInterval(w)), true
	// With a leader, read only once per witness timeout. The only purpose is to warn the operator if
	// this process can't reach the witness, and so couldn't renew the lease if it were elected.
	case f.hasLeader():
		return last.Ended.Add(w), true
	}
	// After losing the leader, wait one poll delay before the first read, because most elections
	// finish within that time.
	due := []time.Time{later(f.LeaderLost, last.Ended).Add(f.pollDelay(last))}
	// A voter or standby reads again promptly, because its last read may predate the heartbeat that
	// added it to the record's server list.
	if f.MayLead && last.Ended.Before(f.LeaderLost) {
		due = append(due, f.LeaderLost.Add(proofInterval))
	}
	if f.RollPassed && !last.RollPassed {
		due = append(due, last.Ended)
	}
	hasJustGivenUp := last.Cluster != f.Cluster
	if f.provesOneGone() && (hasJustGivenUp || f.Now.Sub(f.LeaderLost) < f.Settings.SessionTTL) {
		due = append(due, last.Ended.Add(proofInterval))
	}
	if at, veto := f.TakeoverAt(); veto == NoBlocker {
		steps := []time.Time{f.challengeTime(), at}
		if f.Settings.HasPlatform && f.MayLead {
			steps = append(steps, f.terminationsCountAt())
		}
		due = append(due, slices.DeleteFunc(steps, func(t time.Time) bool { return !t.After(last.Began) })...)
	}
	return slices.MinFunc(due, time.Time.Compare), true
}

// Round describes the most recent iteration of a leader's heartbeat loop.
type Round struct {
	Cluster       Cluster
	Timeout, Took time.Duration
	Failed        bool // the round returned an error
	WitnessFails  bool // calls to the witness are failing
	LeaseLeft     time.Duration
}

// AfterRound is what a leader does after an iteration of its heartbeat loop.
type AfterRound struct {
	Pause    time.Duration
	Stalled  bool // the cluster grants nothing until the witness works again
	HandOver bool // transfer leadership to a voter that can reach the witness, if any
}

// Next returns what the leader should do after the heartbeat loop iteration that r describes.
func (r Round) Next() AfterRound {
	w := r.Timeout
	switch {
	case !r.Cluster.Witnessed || r.Cluster.ID.IsZero():
		return AfterRound{Pause: min(HeartbeatInterval(w), pollInterval)}
	case !r.Failed:
		return AfterRound{Pause: HeartbeatInterval(w) - r.Took}
	}
	return AfterRound{
		Pause:   retryBackoff(w),
		Stalled: r.WitnessFails && r.LeaseLeft == 0,
		// Transferring leadership disrupts the cluster, so wait until half of the lease is used up.
		HandOver: r.WitnessFails && r.LeaseLeft < w*2/5,
	}
}
