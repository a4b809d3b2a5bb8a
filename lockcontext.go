package distlock

import (
	"context"
	"errors"
	"slices"

	"github.com/godistlock/distlock/internal/base"
)

// Go code often replaces its context with a derived one, so a call that ends a lock may be given
// that lock's context. Ending the lock cancels it first, and the call would always give up before
// the commit. This file lets such a call ignore the cancellation that it causes.

// deliberate has the causes with which a call ends a lock.
var deliberate = []error{ErrUnlocked, ErrForced, ErrMoved}

// outlastLock returns the context for a call that ends the locks for which ends returns true. That
// is ctx itself, unless ctx comes from one of them. The caller must call stop before it returns.
//
// Otherwise the result has ctx's values and deadline, and is cancelled when followed says so.
// expected has the causes with which the lock may end without stopping the call.
func (c *Cluster) outlastLock(ctx context.Context, ends func(*Lock) bool, expected ...error) (_ context.Context, stop func()) {
	g := outermost(ctx, ends)
	if g.lock == nil {
		return ctx, func() {}
	}
	if _, err := followed(ctx, g, expected); err != nil {
		return ctx, func() {}
	}
	limited, cancelTimer := context.WithoutCancel(ctx), func() {}
	if deadline, ok := ctx.Deadline(); ok {
		limited, cancelTimer = context.WithDeadline(limited, deadline)
	}
	call, cancel := context.WithCancelCause(limited)
	var follower base.WaitGroup
	c.spawner.GoIn(&follower, func() {
		source, err := followed(ctx, g, expected)
		for ; err == nil; source, err = followed(ctx, g, expected) {
			select {
			case <-source.Done():
			case <-call.Done():
				return
			}
		}
		// The call's own timer reports a deadline, so that its error matches DeadlineExceeded.
		if errors.Is(err, context.Canceled) {
			cancel(context.Cause(source))
		}
	})
	return call, func() {
		cancel(nil)
		cancelTimer()
		follower.Wait() // a framework such as gin recycles ctx when its handler returns
	}
}

// followed returns the context that a call which ends g's lock has to follow now, and its error.
// That is ctx, until a lock is deliberately ended, which may be one that is nested in g's. It is
// then the context of g's lock and, once that has ended with an expected cause, its parent.
func followed(ctx context.Context, g contextGrant, expected []error) (context.Context, error) {
	if err := ctx.Err(); err == nil || !hasCause(ctx, deliberate) {
		return ctx, err
	}
	if err := g.ctx.Err(); err == nil || !hasCause(g.ctx, expected) {
		return g.ctx, err
	}
	return g.parent, g.parent.Err()
}

func hasCause(ctx context.Context, causes []error) bool {
	cause := context.Cause(ctx)
	return slices.ContainsFunc(causes, func(target error) bool { return errors.Is(cause, target) })
}

// outermost returns the outermost lock in ctx for which ends returns true, or the zero value.
func outermost(ctx context.Context, ends func(*Lock) bool) (found contextGrant) {
	for {
		g, _ := ctx.Value(grantKey{}).(contextGrant)
		if g.lock == nil {
			return found
		}
		if ends(g.lock) {
			found = g
		}
		ctx = g.parent
	}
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
