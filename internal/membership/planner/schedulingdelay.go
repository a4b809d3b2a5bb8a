package planner

import (
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// Each lock waits several times for the leader, but never for one slow follower. So a leader hands
// over if, even at its best, it has been much slower than another voter at its worst. A pause or a
// burst of load leaves the leader's best as it was, and voters with the same load differ too
// little.

const (
	// slowDelay is the delay from which a leader is slow. A process that is stopped for half of each
	// 100 ms has 12 ms, and a healthy one has about 1 ms.
	slowDelay = 10 * time.Millisecond
	// slowFactor is how many times slower than its successor a leader must be. It leaves room for the
	// work that moves with the leadership.
	slowFactor = 4
	// delaysPerElection is how many delays must fit into SessionTTL, so that a process keeps its locks
	// through a change of the leader.
	delaysPerElection = 33
)

// SchedulingDelay says how long a process has lately waited for a processor.
type SchedulingDelay struct {
	Best, Worst time.Duration // the least and the greatest mean delay of several periods
	// Declines means that the process takes part in no handover for speed now, in either direction.
	Declines bool
}

// SeeksFasterVoter reports whether a leader with this delay would hand over, given a voter that
// never waits for a processor.
func (d SchedulingDelay) SeeksFasterVoter(sessionTTL time.Duration) bool {
	return d.Best >= slowDelay && !d.Declines && d.survivesElection(sessionTTL)
}

func (d SchedulingDelay) survivesElection(sessionTTL time.Duration) bool {
	return d.Worst <= sessionTTL/delaysPerElection
}

// FasterVoter returns the voter to which a slow leader should transfer the leadership, if any.
// Speed is worth no risk: the leader stays while a change is due, and unless delays shows that
// each living voter would keep its locks.
func FasterVoter(v Situation, delays map[wire.UUID]SchedulingDelay, sessionTTL time.Duration) (wire.UUID, bool) {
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
