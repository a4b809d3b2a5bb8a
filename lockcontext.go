package distlock

import (
	"context"
	"errors"

	"github.com/godistlock/distlock/internal/session"
)

// Go code often replaces its context with a derived one, so a call that ends a lock may be given
// that lock's context. Ending the lock cancels it first, and the call would always give up before
// the commit. This file lets such a call ignore the cancellation that it causes.

// outlastLock returns the context for a call that ends the locks for which ends returns true. That
// is ctx itself, unless ending one of them cancels ctx. The caller must call stop afterwards.
//
// Otherwise the result is derived from the parent of that lock's context. It keeps ctx's deadline,
// and is cancelled along with ctx, unless the cause is that a lock was deliberately ended. That
// also covers the locks that are nested in it, which their holder unlocks first.
func (c *Cluster) outlastLock(ctx context.Context, ends func(*Lock) bool) (_ context.Context, stop func()) {
	parent := aboveLock(ctx, ends)
	if parent == nil || ctx.Err() != nil && !wasEnded(ctx) {
		return ctx, func() {}
	}
	cancelTimer := func() {}
	if deadline, ok := ctx.Deadline(); ok {
		parent, cancelTimer = context.WithDeadline(parent, deadline)
	}
	call, cancel := context.WithCancelCause(parent)
	stopWatching := c.spawner.AfterDone(ctx, func() {
		// The call's own timer reports a deadline, so that its error matches DeadlineExceeded.
		if errors.Is(ctx.Err(), context.Canceled) && !wasEnded(ctx) {
			cancel(context.Cause(ctx))
		}
	})
	return call, func() {
		stopWatching()
		cancel(nil)
		cancelTimer()
	}
}

// aboveLock finds the outermost lock that cancels ctx and for which ends returns true. It returns
// the parent of that lock's context, or nil if there is no such lock.
func aboveLock(ctx context.Context, ends func(*Lock) bool) (parent context.Context) {
	for {
		g, _ := ctx.Value(grantKey{}).(contextGrant)
		if g.lock == nil || session.Outlives(ctx, g.ctx) {
			return parent
		}
		if ends(g.lock) {
			parent = g.parent
		}
		ctx = g.parent
	}
}

// wasEnded reports whether ctx was cancelled because a call ended a lock.
func wasEnded(ctx context.Context) bool {
	cause := context.Cause(ctx)
	return errors.Is(cause, ErrUnlocked) || errors.Is(cause, ErrForced) || errors.Is(cause, ErrMoved)
}

// lockWith returns a function that recognizes the lock with the given fencing token.
func lockWith(fence Fence) func(*Lock) bool {
	return func(l *Lock) bool { return l.Fence() == fence }
}
