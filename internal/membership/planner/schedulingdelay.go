package planner

import (
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// Every lock waits for the leader several times, but never for a single slow follower. A leader
// therefore transfers leadership if, even at its best, it has been much slower than another voter
// at its worst. A pause or a burst of load doesn't trigger a transfer, because the leader's best
// period is unaffected. Neither does uniform load, because the voters' delays then differ too
// little.

const (
	// slowDelay is the scheduling delay at which a leader is considered slow. For scale, a process
	// that is throttled for half of every 100 ms measures 12 ms, and a healthy one about 1 ms.
	slowDelay = 10 * time.Millisecond
	// slowFactor is how many times slower than its successor a leader must be. It leaves headroom for
	// the extra work that the successor takes on as leader.
	slowFactor = 4
	// delaysPerElection estimates how long a leader change takes, as a multiple of a process's
	// scheduling delay. We only expect a process to keep its locks through a leader change if
	// SessionTTL is at least that long.
	delaysPerElection = 33
)

// SchedulingDelay describes how long a process has recently had to wait for a CPU.
type SchedulingDelay struct {
	Best, Worst time.Duration // the lowest and highest mean delay over several periods
	// Declines means that the process currently takes no part in transfers to a faster leader, either
	// as the old leader or as the new one.
	Declines bool
}

// SeeksFasterVoter reports whether a leader with this delay would transfer leadership to an ideal
// voter with no delay at all.
func (d SchedulingDelay) SeeksFasterVoter(sessionTTL time.Duration) bool {
	return d.Best >= slowDelay && !d.Declines && d.survivesElection(sessionTTL)
}

func (d SchedulingDelay) survivesElection(sessionTTL time.Duration) bool {
	return d.Worst <= sessionTTL/delaysPerElection
}

// FasterVoter returns the voter to which a slow leader should transfer leadership, if any. Speed
// isn't worth any risk, so it only returns a voter if no change is pending and the measured delays
// show that every live voter would keep its locks through the transfer.
func FasterVoter(v Inputs, delays map[wire.UUID]SchedulingDelay, sessionTTL time.Duration) (wire.UUID, bool) {
	leader := delays[v.Leader]
	if !leader.SeeksFasterVoter(sessionTTL) || !IsSettled(v) {
		return wire.UUID{}, false
	}
	p := newPlan(v)
	var fastest wire.UUID
	for _, s := range filter(v.VotersWithout(v.Leader), p.living) {
		delay, known := delays[s]
		if !known || !delay.survivesElection(sessionTTL) {
			return wire.UUID{}, false
		}
		couldLead := p.eligible(s) && p.members[s].CaughtUp && !delay.Declines
		muchFaster := delay.Worst <= leader.Best/slowFactor
		isFastest := fastest.IsZero() || delay.Worst < delays[fastest].Worst
		if couldLead && muchFaster && isFastest {
			fastest = s
		}
	}
	return fastest, !fastest.IsZero()
}
