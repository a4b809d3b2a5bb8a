package session

import (
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// A timer alone can't enforce the lease's deadline, because when a paused process resumes, other
// goroutines may run before the timer's does. Every use of the session therefore checks it too.

// deadlineLoop drops the session when its deadline passes, and expires grants. It wakes at the next
// deadline, and also every twentieth of the TTL, because Go's timers stop while the machine is
// suspended but cfg.Clock doesn't. It returns when m.ctx is done.
func (m *Manager) deadlineLoop() {
	timer := time.NewTimer(m.lease.ttl())
	defer timer.Stop()
	for {
		select {
		case <-m.rearm:
		case due := <-timer.C:
			m.cfg.Lag.Note(due)
		case <-m.ctx.Done():
			return
		}
		if left, due := m.checkDeadlines(); due {
			timer.Reset(left)
		} else {
			timer.Stop() // the next session rearms the timer
		}
	}
}

// checkDeadlines enforces the deadlines of the session and its grants, and runs the other periodic
// checks. It returns the time until the next check, and whether one is needed, which is the case
// while there is a session or a request with a deadline.
func (m *Manager) checkDeadlines() (left time.Duration, due bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.cfg.Clock.Now()
	m.checkLocked(now)
	m.leaks.scan(now, &m.requests, m.cfg.Logger)
	m.pollPostponedLocked(now)
	left = time.Until(base.NextTick(m.lease.ttl() / 20))
	if m.lease.session != 0 {
		left = min(left, m.lease.deadline-now)
	}
	deadline, hasDeadline := m.requests.nextDeadline()
	if hasDeadline {
		left = min(left, deadline-now)
	}
	if len(m.postponed.tries) > 0 {
		left = min(left, m.postponed.pollAt-now)
	}
	return left, m.lease.session != 0 || hasDeadline
}

// checkLocked expires overdue grants, and drops the session if its deadline has passed. Call it
// before acting on a response, or using a grant or the session.
func (m *Manager) checkLocked(now time.Duration) {
	m.now = max(m.now, now)
	if m.requests.overdue(now) != nil {
		m.expireLocked(now)
	}
	if m.lease.hasExpired(now) {
		m.loseLocked(fmt.Sprintf("no answer from the leader for %s", m.lease.validFor()))
	}
}

// checkNowLocked is a cheaper version of checkLocked, for use in lock calls. It estimates the time
// with an upper bound that rarely needs a system call, so it may enforce a deadline up to a
// millisecond early.
func (m *Manager) checkNowLocked() { m.checkLocked(m.estimate.UpperBound()) }

// sessionEndedLocked handles the leader's report that the session is no longer in the committed
// state. If the Manager is closed, this completes CloseSession. Otherwise the session is lost.
func (m *Manager) sessionEndedLocked() {
	if m.closing.isClosed() {
		m.closing.noteGone()
		m.requests.removeAll()
		m.dropSessionLocked()
		return
	}
	m.loseLocked("the leader does not know the session")
}

// loseLocked permanently abandons the session. Waiting lock requests carry over to the next session
// in the same order, as do pending releases of lost detached grants (OpReturn) and requests that
// were never sent. All other requests finish here, because creating the next session closes this
// one and releases its grants.
//
// Detached grants are the exception, since they outlive their session. If Lock hasn't returned one
// yet, or the caller has already unlocked it, the next session starts by releasing it through its
// handle. A Request.Final that was sent is neither released nor carried over.
func (m *Manager) loseLocked(why string) {
	if m.closing.isClosed() {
		m.requests.removeAll()
	}
	m.now = max(m.now, m.cfg.Clock.Now())
	var locks []*Grant
	for _, g := range m.requests.bySeq { // close every Done before anything else
		if g.state == held {
			m.closeDoneLocked(g, base.ErrSessionLost)
			if !g.isRecord() {
				locks = append(locks, g)
			}
		}
	}
	lost := m.lease.session
	again := make([]*Grant, 0, len(m.requests.bySeq))
	for _, g := range m.requests.inOrder() {
		noCallerHoldsIt := g.err == nil || g.release // Lock has not returned, or Unlock was called
		if g.isDetached() && noCallerHoldsIt && !g.isFinal() {
			again = append(again, m.newReturnLocked(g))
		}
		m.persistent.noteSessionLost(g, m.now+m.lease.ttl())
		switch {
		case g.state == finishing:
			m.failLocked(g, fmt.Errorf("%s: %w", g.describe(), base.ErrSessionLost))
		case g.kind != kindLock && g.kind != kindReturn && g.sent, g.isFinal():
			m.finishLocked(g, fmt.Errorf("%s: %w before the answer came: the outcome is unknown", g.describe(), base.ErrSessionLost))
		default:
			again = append(again, g)
		}
	}
	m.meter.countLostSession()
	m.dropSessionLocked()
	m.lease.startOver(lost)
	m.renumberLocked(again)
	m.reportLossLocked(locks, why)
}

// dropSessionLocked forgets the session and its link.
func (m *Manager) dropSessionLocked() {
	m.lease.drop()
	m.unlinkLocked()
	base.Wake(m.lost)
}

// clearLocked discards all requests. The caller must either finish them or add them back.
func (m *Manager) clearLocked() {
	m.requests.clear()
	m.postponed.tries = nil
	m.outbox.clear()
}

// renumberLocked replaces all requests with the given ones, and assigns them new sequence numbers
// in that order. Each becomes an unsent, waiting request of the next session.
func (m *Manager) renumberLocked(again []*Grant) {
	m.clearLocked()
	for _, g := range again {
		m.resetLocked(g)
	}
}

// establish makes the given session current. The session's first deadline counts from the time at
// which the CreateSession was sent. If that deadline has already passed, establish returns false,
// and the caller resends the same CreateSession, which the leader treats as a renewal.
func (m *Manager) establish(session uint64, sent, ttl time.Duration) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lease.setTTL(ttl)
	if m.cfg.Clock.Now() >= sent+m.lease.validFor() {
		return false
	}
	m.lease.begin(session, sent)
	m.policy.forgetOld()
	m.renumberLocked(m.requests.inOrder()) // closes gaps in the sequence numbers
	base.Wake(m.rearm)
	m.notifyLocked()
	return true
}

// unlinkLocked removes the link, if there is one.
func (m *Manager) unlinkLocked() {
	m.outbox.detach()
	m.notifyLocked()
}

// notifyLocked wakes the goroutines that are waiting for the link or the session to change.
func (m *Manager) notifyLocked() {
	close(m.linkChanged)
	m.linkChanged = make(chan struct{})
}

// TimeLeft returns how long the session's grants stay valid without another renewal, and the
// cluster's SessionTTL. The remaining time is 0 if there is no session. A lock can be lost sooner,
// so callers must watch Done too. "distlock run" passes this time to a second process, which can
// stop the work in time even if this process is paused.
func (m *Manager) TimeLeft() (left, ttl time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lease.timeLeft(m.cfg.Clock.Now()), m.lease.ttl()
}
