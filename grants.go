package distlock

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/input"
)

// The calls in this file act on a grant of any process, by its key, its fence or its Handle.

// ForceUnlock ends all grants of key. Waiters stay in the queue. ForceUnlock blocks until each
// holder has closed Done or lost its session. If ctx ends first, the outcome is unknown. If key is
// free, the error matches ErrNotHeld. A repeated call can end the lock of the next holder, so use
// Revoke in code that retries.
func (c *Cluster) ForceUnlock(ctx context.Context, key string) error {
	if err := c.usable(); err != nil {
		return err
	}
	if err := checkKey(key); err != nil {
		return err
	}
	return c.explainJoin(c.sessions.Force(ctx, key))
}

// Revoke ends the grant of key that has this fence, as ForceUnlock ends all of them. It never
// touches another grant, so it is safe to repeat. If that grant has ended, the error matches
// ErrNotHeld. A grant of LockAll ends with all its keys. A fence of 0 is ErrInvalid.
//
// Revoke blocks until the holder has closed Done, with ErrForced, or has lost its session. The
// grant's Cooldown begins then. If ctx ends first, or the error matches ErrSessionLost, the outcome
// is unknown: call Revoke again. A new cluster knows no earlier grant, and answers ErrNotHeld also
// in its grace period, while a holder that is cut off may still rely on that grant.
func (c *Cluster) Revoke(ctx context.Context, key string, fence Fence) error {
	if err := c.usable(); err != nil {
		return err
	}
	if err := checkKey(key); err != nil {
		return err
	}
	if fence == 0 {
		return fmt.Errorf("%w fence 0 of %q: no grant has it", ErrInvalid, key)
	}
	_, err := read(ctx, c, fmt.Sprintf("revoke fence %d", fence), func() (struct{}, error) {
		return struct{}{}, c.revoke(ctx, key, uint64(fence))
	})
	return err
}

// revoke commits the revocation of a grant, and then waits for the end of the grant.
func (c *Cluster) revoke(ctx context.Context, key string, fence uint64) error {
	cluster := c.node.Identity.ClusterID()
	switch err := c.sessions.Revoke(ctx, key, fence); {
	case errors.Is(err, ErrHeld):
		return fmt.Errorf("%w: only other grants hold %q", ErrNotHeld, key)
	case err != nil:
		return err
	}
	if err := c.node.AwaitGrantEnd(ctx, key, fence); err != nil {
		return fmt.Errorf("wait for the holder of %q: %w", key, err)
	}
	// A new cluster knows no earlier grant, although its holder may still rely on it.
	if c.node.Identity.ClusterID() != cluster {
		return fmt.Errorf("%w: the cluster ended before the holder of %q answered", ErrSessionLost, key)
	}
	return nil
}

// Release ends the lock that h names, also if another process took it. It returns once the holder
// has closed Done, with ErrUnlocked, or the holder's session has ended. If the holder was killed,
// that takes up to the holder's SessionTTL. If the lock is not held any more, the error matches
// ErrNotHeld. If ctx ends first, or this process loses its session, the outcome is unknown.
func (c *Cluster) Release(ctx context.Context, h Handle) error {
	if err := c.usable(); err != nil {
		return err
	}
	w, err := h.parse()
	if err != nil {
		return fmt.Errorf("release: %w", err)
	}
	return c.explainJoin(c.sessions.Release(ctx, w))
}

// Extend lets the Detached lock that h names end d from now, which may be earlier than before. It
// blocks until that is committed, and does not tie the lock to this process. d is more than zero
// and at most 30 days. Rely on four fifths of d, counted from the call, because clocks differ in
// rate.
//
// Done of the Lock that gave h does not close later for this call, but always before the next
// holder is granted the key. So if that process has died, the lock lasts at least as long as its
// session.
//
// If the lock has ended, the error matches ErrNotHeld, and if it is not detached, ErrInvalid. While
// a voter or standby may run a release without Extend, the error names it, and matches
// errors.ErrUnsupported.
//
// If ctx ends first, the outcome is unknown: call Extend again. The call that timed out may still
// take effect later, even after a newer one, and then shortens the lock if its d is smaller. So use
// the same d in all calls for one lock.
func (c *Cluster) Extend(ctx context.Context, h Handle, d time.Duration) error {
	var errs input.Errors
	checkTime(&errs, "Extend", d, 1)
	w, err := h.parse()
	if err := errors.Join(err, errs.Err()); err != nil {
		return fmt.Errorf("extend: %w", err)
	}
	_, err = read(ctx, c, fmt.Sprintf("extend the grant with fence %d", w.Fence), func() (struct{}, error) {
		return struct{}{}, c.node.Extend(ctx, w, d)
	})
	return err
}

// Adopt moves the lock that h names to this process, with the same fence and handle. Its TTL
// restarts, and a Detached lock becomes an ordinary lock. Adopt blocks until the old holder has
// closed Done, with ErrMoved, or has lost its session. If the lock is not held any more, the error
// matches ErrNotHeld.
//
// If ctx ends first, a lock that has already moved here is released. A Detached lock that has not
// moved yet stays locked until it expires.
func (c *Cluster) Adopt(ctx context.Context, h Handle) (_ *Lock, err error) {
	call := c.observers.Begin(ctx)
	defer c.observers.End(call, &err)
	if err := c.usable(); err != nil {
		return nil, err
	}
	w, err := h.parse()
	if err != nil {
		return nil, fmt.Errorf("adopt: %w", err)
	}
	grant, err := c.sessions.Adopt(ctx, w, call)
	if err != nil {
		return nil, c.explainJoin(err)
	}
	return tracked(ctx, &Lock{cluster: c, grant: grant}), nil
}
