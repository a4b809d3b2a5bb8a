package session

import (
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// The witness record can't name every lock, so it also has a bound for the others. In the next
// cluster, a request for a detached lock or a cooldown waits until an unnamed lock like its own
// would have expired. Ordinary requests never wait for the bound.
//
// The Manager enforces this, because the leader only learns a detached lock's duration after the
// grant. It asks for the bound when a session first needs it, and postpones such requests until
// they may be sent. A postponed request isn't queued at the leader, so it delays nobody else.

// sessionBound is the bound of one session's cluster. Manager.mu guards it.
type sessionBound struct {
	session *owner // the session that has asked for it
	isKnown bool
	wire.Bound
	at time.Duration // when the reply arrived, on cfg.Clock
}

// applyBoundLocked postpones the unsent request g if it has to wait for the bound.
func (m *Manager) applyBoundLocked(g *Grant) {
	d := g.outlastsBy()
	if d == 0 {
		return
	}
	x := g.extras
	if m.knowsBoundLocked() {
		wait, applies := m.bound.Wait(d)
		if x.req.Detached == 0 { // a cooldown only begins once the earlier holder's session has expired
			wait += m.ttl()
		}
		if !applies || m.bound.at+wait <= m.now {
			return
		}
		m.setDeadlineLocked(g, m.bound.at+wait)
		until := time.Now().Add(m.bound.at + wait - m.cfg.Clock.Now()).UTC().Format(time.RFC3339)
		x.blocker = blocker{description: fmt.Sprintf("it waits until %s, because the previous cluster "+
			"may have left the key detached or cooling down without recording it", until)}
	}
	x.postponed = true
	m.forgetLocked(g.seq) // it gets a new sequence number, so this one must not leave a gap
}

// knowsBoundLocked reports whether the current session's bound is known. If not, it makes sure
// that the Manager is asking for it.
func (m *Manager) knowsBoundLocked() bool {
	if m.session == 0 {
		return false
	}
	if session := m.owner; m.bound.session != session {
		m.bound = sessionBound{session: session}
		m.cfg.Spawner.GoIn(&m.wg, func() { m.learnBound(session) })
	}
	return m.bound.isKnown
}

// learnBound asks the leader for the bound, and retries the requests that were waiting for it. It
// returns early when Stop cancels m.ctx.
func (m *Manager) learnBound(session *owner) {
	bound, err := m.cfg.Successor.Bound(m.ctx)
	now := m.cfg.Clock.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.checkLocked(now)
	if err != nil || m.session == 0 || m.owner != session {
		return
	}
	m.bound = sessionBound{session: session, isKnown: true, Bound: bound, at: now}
	for _, g := range m.inOrderLocked() {
		if g.isPostponed() && g.outlastsBy() > 0 {
			m.retryLocked(g)
		}
	}
}
