package session

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// Release releases the grant that h identifies, whichever process holds it. It returns once the
// holder has closed Done or the holder's session is gone. If no current grant has that handle, the
// error matches ErrNotHeld. If the error matches ctx.Err(), ErrSessionLost or ErrClosed, the
// outcome is unknown.
//
// During a grace period, Release waits for a grant that it doesn't find, which may yet be restored.
func (m *Manager) Release(ctx context.Context, h wire.Handle) error {
	err := m.onceRestored(ctx, "release", h, func() error { return m.releaseOnce(ctx, h) })
	if err == nil {
		m.recordRelease(ctx, h.Fence)
	}
	return err
}

// onceRestored runs an attempt to act on h's grant. If that finds none during a grace period, it
// waits for the end of that period and tries again.
func (m *Manager) onceRestored(ctx context.Context, verb string, h wire.Handle, attempt func() error) error {
	mayBeEarly := m.cfg.Carryover != nil && !m.cfg.Carryover.IsGranting()
	err := attempt()
	if !errors.Is(err, base.ErrNotHeld) {
		return err
	}
	waited, waitErr := m.AwaitRestore(ctx)
	switch {
	case waitErr != nil:
		return fmt.Errorf("%s the grant with fence %d: %w", verb, h.Fence, waitErr)
	case waited || mayBeEarly:
		return attempt()
	}
	return err
}

// AwaitRestore blocks until the cluster can restore no more locks, and reports whether it had to
// wait. If so, a caller that didn't find a lock must look again.
func (m *Manager) AwaitRestore(ctx context.Context) (waited bool, _ error) {
	if m.cfg.Carryover == nil {
		return false, nil
	}
	return m.cfg.Carryover.AwaitGrants(ctx)
}

func (m *Manager) releaseOnce(ctx context.Context, h wire.Handle) error {
	err := m.await(ctx, &Grant{m: m, kind: kindRelease, extras: &extras{handle: &h, options: &wire.RequestOptions{Handle: h}}})
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil {
		m.persistent.noteReleased(h, m.now)
	}
	return err
}

// Extend resets the expiry of the detached grant that h identifies to d from now. The given
// function commits that change, and returns the grant's cooldown. Extend then updates what
// this process remembers of the lock, and waits until the witness covers the new expiry.
func (m *Manager) Extend(ctx context.Context, h wire.Handle, d time.Duration, commit func() (time.Duration, error)) error {
	for {
		cluster, began := m.cfg.Carryover.Cluster(), m.cfg.Clock.Now()
		cooldown, err := commit()
		if errors.Is(err, ErrRefused) {
			return m.policy.refusal(d+cooldown, m.lease.ttl())
		}
		m.noteExtension(h, began, d, err)
		if err == nil {
			m.noteAccepted(d + cooldown)
			err = m.recordExtension(ctx, h, d+cooldown)
		}
		// If another cluster has taken over meanwhile, it may have restored the old expiry.
		if err != nil || m.cfg.Carryover.Cluster() == cluster {
			return err
		}
	}
}

func (m *Manager) noteExtension(h wire.Handle, began, d time.Duration, result error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.persistent.noteExtension(h, began, d, result)
}

// Adopt moves the grant that h identifies to this process. The grant gets a new fencing token, and
// keeps its handle. Adopt returns once the previous holder has closed Done or its session is gone.
// The grant's TTL restarts when Adopt returns, and a detached grant becomes an ordinary one.
//
// If no current grant has that handle, the error matches ErrNotHeld. If ctx is done first, Adopt
// withdraws the request, and releases the grant if it has already moved. If the error matches
// ErrSessionLost, the outcome is unknown, and a grant that did move is released along with the
// session.
//
// The call argument collects what is reported to observers, and may be nil.
func (m *Manager) Adopt(ctx context.Context, h wire.Handle, call *Call) (*Grant, error) {
	var g *Grant
	err := m.onceRestored(ctx, "adopt", h, func() error {
		g = &Grant{m: m, kind: kindAdopt, call: call, measured: true, extras: &extras{handle: &h, options: &wire.RequestOptions{Handle: h}}}
		return m.await(ctx, g)
	})
	if err != nil {
		return nil, err
	}
	return g, nil
}
