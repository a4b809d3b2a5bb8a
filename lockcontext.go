package distlock

import (
	"context"
	"errors"
	"slices"
)

// Go code often replaces its context with a derived one, so a call that ends a lock may be given
// that lock's context. Ending the lock cancels it first, and the call would always give up before
// the commit. This file lets such a call ignore the cancellation that it causes.

// outlastLock returns the context for a call that ends the locks for which ends returns true. That
// is ctx itself, unless ending one of them cancels ctx. The caller must call stop afterwards.
//
// Otherwise the result has ctx's values and deadline, and is cancelled along with ctx. But if the
// cause is that a lock was deliberately ended, it follows the parent of that lock's context
// instead. That also covers the locks that are nested in it, which their holder unlocks first.
func (c *Cluster) outlastLock(ctx context.Context, ends func(*Lock) bool) (_ context.Context, stop func()) {
	parent := aboveLock(ctx, ends)
	if parent == nil || parent.Err() != nil || ctx.Done() == nil || ctx.Err() != nil && !wasEnded(ctx) {
		return ctx, func() {}
	}
	limited, cancelTimer := context.WithoutCancel(ctx), func() {}
	if deadline, ok := ctx.Deadline(); ok {
		limited, cancelTimer = context.WithDeadline(limited, deadline)
	}
	call, cancel := context.WithCancelCause(limited)
	stopWatching := c.spawner.AfterDone(ctx, func() { // returns when the call does, at the latest
		source := ctx
		if wasEnded(ctx) {
			source = parent
		}
		select {
		case <-source.Done():
		case <-call.Done():
		}
		// The call's own timer reports a deadline, so that its error matches DeadlineExceeded.
		if errors.Is(source.Err(), context.Canceled) {
			cancel(context.Cause(source))
		}
	})
	return call, func() {
		stopWatching()
		cancel(nil)
		cancelTimer()
	}
}

// aboveLock finds the outermost lock in ctx for which ends returns true. It returns the parent of
// that lock's context, or nil if there is no such lock.
func aboveLock(ctx context.Context, ends func(*Lock) bool) (parent context.Context) {
	for {
		g, _ := ctx.Value(grantKey{}).(contextGrant)
		if g.lock == nil {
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

// heldWithFence and heldOnKey recognize the lock that a call names. It must still be held.
// Otherwise the call would hit the next holder or an adopter, and the cancelled context has to stop
// it.

func heldWithFence(fence Fence) func(*Lock) bool {
	return func(l *Lock) bool { return l.Err() == nil && l.Fence() == fence }
}

func heldOnKey(key string) func(*Lock) bool {
	return func(l *Lock) bool { return l.Err() == nil && slices.Contains(l.Keys(), key) }
}
