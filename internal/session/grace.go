package session

import (
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// During a grace period, the cluster rejects every TryLock request, even for a free key. Returning
// ErrHeld would make the caller skip work that nobody else is doing, so the Manager postpones the
// request instead. It stays in the waiting state, without being queued at the leader, and is later
// resent under a new sequence number.
//
// Each attempt costs a commit, and thousands of requests may be postponed, so we only retry one per
// base.PollInterval. The rest follow as soon as an outcome shows that the cluster is granting
// locks.

// postponedTries holds the TryLock requests that are waiting out a grace period. Manager.mu guards
// it.
type postponedTries struct {
	tries  []*Grant      // in order of rejection; some may no longer be postponed
	pollAt time.Duration // when to retry the oldest request, on cfg.Clock
}

// isPostponed reports whether g is waiting to be retried, after a grace period or because of
// the cluster's policy.
func (g *Grant) isPostponed() bool {
	return g.state == waiting && g.extras != nil && g.extras.postponed
}

// postponeLocked schedules a retry of the TryLock request g, which the leader rejected because of a
// grace period.
func (m *Manager) postponeLocked(g *Grant, o *wire.Outcome) {
	x := g.extrasLocked()
	x.blocker = blocker{description: o.Text}
	if x.postponed { // duplicate rejection
		return
	}
	x.postponed = true
	// The rejection takes up memory in the state machine until we send an OpForget.
	m.outbox.forget(g.seq)
	p := &m.postponed
	if len(p.tries) == 0 {
		p.pollAt = m.now + base.PollInterval
		base.Wake(m.rearm)
	}
	p.tries = append(p.tries, g)
}

// pollPostponedLocked retries one postponed request, if the next poll is due.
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

// retryPostponedLocked retries all postponed requests.
func (m *Manager) retryPostponedLocked() {
	for _, g := range m.postponed.tries {
		if g.isPostponed() {
			m.retryLocked(g)
		}
	}
	m.postponed.tries = nil
}
