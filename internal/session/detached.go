package session

import (
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// A detached grant outlives its session, and ends at a time limit instead. It is made in two steps:
// the Manager gets an ordinary grant, and then sets the limit. Lock returns after both. If the
// session is lost in between, the limit may be set although no caller has the lock, so the next
// session releases the grant (newReturnLocked).

// detached describes the time limit of a detached grant. The leader measures it; an OpSetTimeLimit
// sets it.
type detached struct {
	limit    time.Duration // set by the last OpSetTimeLimit
	sent     time.Duration // on cfg.Clock, when the first copy of the last OpSetTimeLimit was sent
	revision uint64        // Revision of the last OpSetTimeLimit
	acked    uint64        // the greatest Revision that the leader answered
	returned bool          // an OpReturn for the grant exists
}

// lifetime returns the time limit that was requested for a detached lock, and 0 for other locks.
func (g *Grant) lifetime() time.Duration {
	if g.extras == nil || g.extras.req == nil {
		return 0
	}
	return g.extras.req.Detached
}

// deadline returns when Done closes: a fifth of the time limit before its end, because the leader's
// clock may be faster.
func (d *detached) deadline() time.Duration { return d.sent + d.limit/5*4 }

// LimitToHoldFor returns the time limit with which a process relies on a detached lock for d.
func LimitToHoldFor(d time.Duration) time.Duration { return d / 4 * 5 }

// op returns the last OpSetTimeLimit.
func (d *detached) op(seq uint64) wire.Op {
	return wire.Op{Kind: wire.OpSetTimeLimit, Seq: seq, Options: &wire.RequestOptions{Time: millis(d.limit), Revision: d.revision}}
}

// sendTimeLimitLocked asks the leader to end g after ttl, and to keep g until then even if the
// session ends. It returns the Revision of the OpSetTimeLimit.
func (m *Manager) sendTimeLimitLocked(g *Grant, ttl time.Duration) uint64 {
	d := g.extras.detached
	d.limit = ttl
	d.sent = m.cfg.Clock.Now()
	d.revision++
	m.queueLocked(d.op(g.seq))
	return d.revision
}

// timeLimitAckedLocked handles the answer to the last OpSetTimeLimit. The first answer lets Lock
// return.
func (m *Manager) timeLimitAckedLocked(g *Grant) {
	d := g.extras.detached
	d.acked = d.revision
	switch g.state {
	case detaching:
		g.state = granted
		m.wakeLocked(g)
	case held:
		m.setDeadlineLocked(g, d.deadline())
	}
}

// newReturnLocked creates a request that releases the grant of g by its handle. No caller waits for
// this request. The Manager resends it, also under later sessions, until the leader answers or the
// Manager closes. Drain waits for that, unless g is the record of a job, which blocks nobody.
func (m *Manager) newReturnLocked(g *Grant) *Grant {
	h := g.handleLocked()
	g.extras.detached.returned = true
	x := &extras{handle: &h, options: &wire.RequestOptions{Handle: h}, unawaited: g.isRecord()}
	r := &Grant{m: m, kind: kindReturn, release: true, extras: x}
	if r.unlocks() {
		m.unlocking++
	}
	return r
}

// retryLocked sends the request g again with a new sequence number. The grant of the old number has
// ended, or is about to end.
func (m *Manager) retryLocked(g *Grant) {
	if m.reqs[g.seq] == g {
		delete(m.reqs, g.seq)
	}
	m.resetLocked(g)
	m.enqueueLocked(g)
}

// resetLocked makes g an unsent, waiting request with the next sequence number.
func (m *Manager) resetLocked(g *Grant) {
	g.state = waiting
	g.fence = 0
	g.origin = nil
	g.sent = false
	if g.extras != nil {
		g.extras.detached = nil
		g.extras.postponed = false
		// The key may be free by now, for example in a new cluster. Only the next answer tells.
		g.extras.blocker.keyIsBusy = false
		g.extras.blocker.holderFence = 0
	}
	m.addLocked(g)
}
