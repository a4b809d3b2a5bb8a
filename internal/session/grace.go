package session

import (
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// A cluster in its grace period refuses each try, also for a free key. A caller that got ErrHeld
// would skip work that nobody does. So the Manager postpones such a try: the request stays waiting,
// in no queue of the leader, and is sent again under a new sequence number.
//
// Each attempt costs a commit, and thousands of tries may wait. So only one of them is repeated in
// each base.PollInterval. The others follow when an outcome shows that the cluster grants locks.

// postponedTries holds the tries that wait for the end of a grace period. Manager.mu guards it.
type postponedTries struct {
	tries  []*Grant      // in the order of their refusals; some may not be postponed any more
	pollAt time.Duration // when the first one is repeated, on cfg.Clock
}

// isPostponed reports whether g waits although the leader has refused its sequence number.
func (g *Grant) isPostponed() bool {
	return g.state == waiting && g.extras != nil && g.extras.postponed
}

// postponeLocked handles the outcome o, which refuses the try g because of a grace period.
func (m *Manager) postponeLocked(g *Grant, o *wire.Outcome) {
	x := g.extrasLocked()
	x.blocker = blocker{description: o.Text}
	if x.postponed { // o answers a copy
		return
	}
	x.postponed = true
	m.forgetLocked(g.seq) // a stored refusal counts towards MaxState
	p := &m.postponed
	if len(p.tries) == 0 {
		p.pollAt = m.now + base.PollInterval
		base.Wake(m.rearm)
	}
	p.tries = append(p.tries, g)
}

// pollPostponedLocked repeats one postponed try, if that is due.
func (m *Manager) pollPostponedLocked(now time.Duration) {
	p := &m.postponed
	if now < p.pollAt {
		return
	}
	p.tries = slices.DeleteFunc(p.tries, func(g *Grant) bool { return !g.isPostponed() })
	if len(p.tries) > 0 {
		m.retryLocked(p.tries[0])
		p.tries = slices.Delete(p.tries, 0, 1)
		p.pollAt = now + base.PollInterval
	}
}

// repeatPostponedLocked repeats all postponed tries.
func (m *Manager) repeatPostponedLocked() {
	for _, g := range m.postponed.tries {
		if g.isPostponed() {
			m.retryLocked(g)
		}
	}
	m.postponed.tries = nil
}
