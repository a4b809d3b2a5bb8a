package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// This file is the caller's side of a request. The leader's response can race with context
// cancellation and with the loss of the session, so a grant only counts as held once the caller has
// accepted it under the mutex (see Manager.take). A caller that stops waiting also cancels the
// request at the leader (see Manager.withdraw), because the lock may have been granted in the
// meantime.

// Force revokes the grant on key, whichever process holds it. It returns once the holder has closed
// Done or the holder's session is gone. If key has no holder, the error matches ErrNotHeld. If the
// error matches ctx.Err(), ErrSessionLost or ErrClosed, the outcome is unknown.
func (m *Manager) Force(ctx context.Context, key string) error {
	return m.await(ctx, &Grant{m: m, key: key, kind: kindForce})
}

// Revoke is like Force, but only revokes the grant with the given token, and returns as soon as the
// revocation is committed. If other grants hold key, the error matches ErrHeld.
func (m *Manager) Revoke(ctx context.Context, key string, fence uint64) error {
	return m.await(ctx, &Grant{m: m, key: key, kind: kindForce, extras: &extras{options: &wire.RequestOptions{Fence: fence}}})
}

// await submits g and blocks until it is granted, fails or is cancelled.
func (m *Manager) await(ctx context.Context, g *Grant) (err error) {
	began := time.Since(m.started)
	if deadline, ok := ctx.Deadline(); ok {
		g.callerDeadline = deadline.Sub(m.started)
	}
	defer m.tallyFailure(g, began, &err)
	woken := m.wakeups.channel()
	defer m.wakeups.recycle(woken)
	if err := m.begin(g, woken, ctx.Err()); err != nil {
		return fmt.Errorf("%s: %w", g.describe(), err)
	}
	for {
		select {
		case <-woken:
			if g.isPersistent {
				if err := m.awaitRecord(ctx, g); err != nil {
					return m.withdraw(g, err, time.Since(m.started)-began)
				}
			}
			if taken, err := m.take(g, time.Since(m.started)-began); taken {
				return err
			}
		case <-ctx.Done():
			return m.withdraw(g, ctx.Err(), time.Since(m.started)-began)
		}
	}
}

// begin queues the request g for sending, and registers the channel that wakes its caller. It fails
// if the caller's context is already done, as indicated by a non-nil last argument. If begin fails,
// nothing was sent.
func (m *Manager) begin(g *Grant, woken chan struct{}, ended error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := cmp.Or(m.refusalLocked(g), ended); err != nil {
		return err
	}
	if m.requests.pending() >= m.cfg.MaxPending {
		return fmt.Errorf("%w: %d calls are pending in this process (Config.MaxPending); make fewer concurrent calls", base.ErrLimit, m.cfg.MaxPending)
	}
	g.wake = woken
	// Record when a wait without a leader began. If the call times out, waitErrorLocked uses this to
	// decide whether to report ErrNoQuorum.
	if m.outbox.link == nil {
		x := g.extrasLocked()
		x.beganUnlinked = true
		x.began = m.cfg.Clock.Now()
	}
	m.requests.countUnlock(g)
	m.meter.countWaiting(g, +1)
	m.addLocked(g)
	m.outbox.add(g)
	return nil
}

// refusalLocked returns why the Manager refuses the new request g, or nil if it accepts g.
func (m *Manager) refusalLocked(g *Grant) error {
	err := m.closing.refusal(g)
	if err == nil || m.closing.isClosed() {
		return err
	}
	// A leaving process still accepts a request that is nested in a held lock.
	m.checkLocked(m.cfg.Clock.Now())
	if g.extras != nil && g.extras.parent != nil && g.extras.parent.isHeld() {
		return nil
	}
	return err
}

// take hands the request's result to the caller after a wakeup. It returns false if there is no
// result yet. That happens if the request has since been requeued, or if the wakeup was meant for
// an earlier request that used the same pooled channel. It also happens after a final Drain.
func (m *Manager) take(g *Grant, waited time.Duration) (bool, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.checkNowLocked() // if the session has just expired, g goes back to waiting
	m.wakeups.resume(g)
	switch g.state {
	case granted:
		if m.closing.withholds(g) {
			return false, nil // CloseSession is about to withdraw the request
		}
		if g.isUnrecorded() {
			return false, nil
		}
		m.persistent.add(g, m.now)
		m.requests.hold(g)
		g.wake = nil
		m.meter.measureGrant(g, m.now, waited)
		if g.extras != nil {
			m.takenLocked(g)
		}
		return true, nil
	case finished:
		m.meter.countWaiting(g, -1)
		return true, g.resultLocked()
	}
	return false, nil
}

// takenLocked discards the state that g only needed while waiting, and sets g's deadline if it has
// a time limit. It runs when the caller accepts the grant.
func (m *Manager) takenLocked(g *Grant) {
	x := g.extras
	x.beganUnlinked = false
	x.blocker = blocker{}
	m.requests.clearDeadline(g) // no need to ask who is blocking the request any more
	switch {
	case x.req == nil && x.parent == nil && x.handle == nil:
		// g.extras only held details of the wait, which is now over.
		g.extras = nil
	case x.detached != nil:
		m.requests.setDeadline(g, x.detached.deadline())
	case x.ttl > 0:
		// m.now may be an estimate that runs ahead of the clock, so use the earlier of the two.
		m.requests.setDeadline(g, min(m.now, m.cfg.Clock.Now())+x.ttl)
	}
	x.req, x.options = nil, nil // a held grant is never requested again
}

// withdraw cancels g because the caller's context is done, or the cluster can't store g.
func (m *Manager) withdraw(g *Grant, ended error, waited time.Duration) error {
	now := m.cfg.Clock.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.checkLocked(now)
	m.wakeups.resume(g)
	m.meter.countWaiting(g, -1)
	if g.state == finished { // the final outcome arrived first
		return g.resultLocked()
	}
	err := m.waitErrorLocked(g, ended, now)
	g.wake = nil
	if m.lease.session == 0 { // no live session has a copy of the request
		m.requests.remove(g)
		return err
	}
	g.state = finishing // a cancel and a release are the same operation
	// A program that calls Leave itself cancels its standbys first, so only the length of the wait
	// shows that they haven't given up on the key.
	isStandby := errors.Is(ended, context.Canceled) && waited > standbyWait
	if m.closing.isLeaving() || isStandby {
		g.extrasLocked().orderlyCancel = true
	}
	// Expire an adopted grant instead of releasing it. Its previous holder never unlocked it, so the
	// key must still go through the cooldown that follows an expiry.
	g.expire = g.kind == kindAdopt
	if g.isDetached() { // the grant may outlive the session, so Drain must wait for it
		m.requests.beginUnlock(g)
	}
	m.outbox.add(g)
	return err
}

// addLocked registers g with the next sequence number, and postpones it if the policy says so.
func (m *Manager) addLocked(g *Grant) {
	m.requests.add(g)
	m.applyPolicyLocked(g)
}

// closeDoneLocked cancels a held grant's contexts, closes Done and moves g to finishing. The caller
// is responsible for notifying the leader, if necessary.
func (m *Manager) closeDoneLocked(g *Grant, why error) {
	g.err = why
	g.acquireSite.Store(nil)
	if g.contexts != nil {
		g.contexts.cancelAll(why)
		g.contexts = nil
	}
	if g.done != nil {
		close(g.done)
	}
	m.meter.measureHold(g, m.now)
	if g.extras != nil && g.extras.working {
		m.meter.reportOverrun(g)
	}
	m.requests.endHold(g)
	g.notifyLocked()
}

// finishLocked removes g, stores its result and wakes the callers that wait for it.
func (m *Manager) finishLocked(g *Grant, result error) {
	m.requests.remove(g)
	if result != nil {
		g.extrasLocked().result = result
	}
	m.wakeups.wake(g)
	g.wake = nil
	if g.extras != nil && g.extras.ended != nil {
		close(g.extras.ended)
		// Clear the channel so that it isn't closed twice. A closing Manager makes a copy of each pending
		// OpReturn request, and the copy shares g.extras (see Grant.withdrawal).
		g.extras.ended = nil
	}
}

// failLocked finishes g with err. For a release, the result also matches ErrNotHeld.
func (m *Manager) failLocked(g *Grant, err error) {
	if g.release {
		err = fmt.Errorf("%w: the leader did not answer the release: %w", err, base.ErrNotHeld)
	}
	m.finishLocked(g, err)
}

// waitError returns the error for a Release whose context is done.
func (m *Manager) waitError(g *Grant, ended error) error {
	now := m.cfg.Clock.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.waitErrorLocked(g, ended, now)
}

// waitErrorLocked returns the error for a call whose context is done. The result wraps the
// context's error, and adds ErrNoQuorum if there is no leader, if the leader is unresponsive, or if
// there was no leader for more than half of the wait. Otherwise it adds ErrBusy if g was waiting
// for its key.
func (m *Manager) waitErrorLocked(g *Grant, ended error, now time.Duration) error {
	noLeader := m.outbox.link == nil || !m.outbox.maySend() || m.lease.isOverdue(now)
	if x := g.extras; x != nil && x.beganUnlinked && !noLeader {
		noLeader = m.outbox.linkedAt-x.began > (now-x.began)/2
	}
	if noLeader {
		return fmt.Errorf("%s: %w: no leader answers: %w%s", g.describe(), base.ErrNoQuorum, ended, g.blockerSuffix())
	}
	if g.waitsForBusyKey() {
		return &busyError{fmt.Sprintf("%s: %v: %v%s", g.describe(), base.ErrBusy, ended, g.blockerSuffix()), ended}
	}
	return fmt.Errorf("%s: %w%s", g.describe(), ended, g.blockerSuffix())
}
