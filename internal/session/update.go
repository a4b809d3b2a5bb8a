package session

import (
	"context"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// An update is an operation that changes a grant without releasing it: OpSetTimeLimit or
// OpDowngrade. The Manager resends it on every new link until the leader acknowledges it.

// Extend makes the grant expire ttl from now, even if it had no time limit before. For a detached
// grant, it returns once the change is committed. For a lost grant, the error matches both
// ErrNotHeld and g.Err(). If the error wraps ctx.Err(), the outcome is unknown, and the earlier of
// the old and new deadlines applies.
func (g *Grant) Extend(ctx context.Context, ttl time.Duration) error {
	if err := validateDuration(ttl); err != nil {
		return fmt.Errorf("extend %q: %w", g.key, err)
	}
	if ttl == 0 {
		return fmt.Errorf("extend %q: %w: the duration must not be 0", g.key, base.ErrInvalid)
	}
	if err := g.admitExtension(ctx, ttl); err != nil {
		return err
	}
	committed, err := g.beginExtend(ttl)
	if committed == nil {
		return err
	}
	if err := g.awaitUpdate(ctx, "extend", committed); err != nil || !g.isPersistent || wire.IsGocronLock(g.extras.keys) {
		return err
	}
	return g.recordExtension(ctx, ttl+g.extras.cooldown)
}

// admitExtension is Manager.admit for an extension of the holder's own grant.
func (g *Grant) admitExtension(ctx context.Context, ttl time.Duration) error {
	if !g.isPersistent || !g.wasDetached() || !g.mayBeRefused(ttl+g.extras.cooldown, g.m.lease.ttl()) {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // also ends the child, which g would otherwise keep
	return g.extendError(g.m.admit(g.Context(ctx), ttl+g.extras.cooldown))
}

func (g *Grant) wasDetached() bool {
	g.m.mu.Lock()
	defer g.m.mu.Unlock()
	return g.isDetached()
}

// beginExtend starts changing the grant's deadline. For a detached grant, the leader must commit
// the change, so beginExtend returns a function that reports whether the commit has happened. Other
// grants are updated immediately, and the function is nil.
func (g *Grant) beginExtend(ttl time.Duration) (committed func() bool, err error) {
	m := g.m
	now := m.cfg.Clock.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.checkLocked(now)
	switch {
	case !g.isHeld():
		return nil, g.notHeld("extend", g.err)
	case !g.isDetached():
		m.requests.setDeadline(g, now+ttl)
		return nil, nil
	}
	revision := m.sendTimeLimitLocked(g, ttl)
	// Until the acknowledgement arrives, the leader may be using either time limit, so we can only
	// rely on the one that expires first.
	m.requests.setDeadline(g, min(g.extras.deadline, g.extras.detached.deadline()))
	return func() bool { return g.extras.detached.acked >= revision }, nil
}

// Downgrade atomically turns an exclusive grant into a shared one with the same fencing token. It
// returns nil if the grant is already shared, and ErrInvalid for a semaphore. For a lost grant, the
// error matches both ErrNotHeld and g.Err(). If ctx is done first, the downgrade continues in the
// background.
func (g *Grant) Downgrade(ctx context.Context) error {
	committed, err := g.beginDowngrade()
	if committed == nil {
		return err
	}
	return g.awaitUpdate(ctx, "downgrade", committed)
}

// beginDowngrade sends an OpDowngrade if g needs one, and returns a function that reports whether
// the leader has committed it.
func (g *Grant) beginDowngrade() (committed func() bool, err error) {
	m := g.m
	now := m.cfg.Clock.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.checkLocked(now)
	switch mode := g.modeLocked(); {
	case mode == wire.Units:
		return nil, fmt.Errorf("downgrade %s: %w: units of a semaphore are neither exclusive nor shared", g.name(), base.ErrInvalid)
	case !g.isHeld():
		return nil, g.notHeld("downgrade", g.err)
	case mode == wire.Shared:
		return nil, nil
	}
	if x := g.extrasLocked(); !x.downgrading {
		x.downgrading = true
		m.outbox.addOp(g.downgradeOp())
	}
	return func() bool { return g.extras.mode == wire.Shared }, nil
}

// untilUpdated returns a channel for awaitUpdate to wait on. If awaitUpdate should return instead,
// the channel is nil and the error is awaitUpdate's result.
func (g *Grant) untilUpdated(verb string, done func() bool) (changed <-chan struct{}, result error) {
	m := g.m
	now := m.cfg.Clock.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.checkLocked(now)
	switch {
	case done():
		return nil, nil
	case !g.isHeld():
		return nil, g.notHeld(verb, g.err)
	}
	if g.extras.changed == nil {
		g.extras.changed = make(chan struct{})
	}
	return g.extras.changed, nil
}

// awaitUpdate waits until the given condition returns true, g is no longer held, or ctx is
// cancelled. It evaluates the condition with m.mu held.
func (g *Grant) awaitUpdate(ctx context.Context, verb string, done func() bool) error {
	m := g.m
	for {
		changed, err := g.untilUpdated(verb, done)
		if changed == nil {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			m.mu.Lock()
			defer m.mu.Unlock()
			if done() {
				return nil
			}
			if m.outbox.link == nil || m.lease.isOverdue(m.cfg.Clock.Now()) {
				return fmt.Errorf("%s %s: %w: no leader answers: %w", verb, g.name(), base.ErrNoQuorum, ctx.Err())
			}
			return fmt.Errorf("%s %s: %w", verb, g.name(), ctx.Err())
		}
	}
}

// updateAckedLocked applies a downgrade or a new time limit that the leader has acknowledged
// (OutUpdated). The outcome's Fence field is 0 for a downgrade, and otherwise holds the revision
// number of the time limit. Time limits that have since been replaced are ignored.
func (m *Manager) updateAckedLocked(g *Grant, o *wire.Outcome) {
	switch {
	case g.extras == nil:
		return
	case o.Fence == 0:
		if g.extras.downgrading {
			g.extras.downgrading = false
			g.extras.mode = wire.Shared
		}
	case g.extras.detached != nil && o.Fence == g.extras.detached.revision:
		m.timeLimitAckedLocked(g)
	}
	m.persistent.update(g)
	g.notifyLocked()
}
