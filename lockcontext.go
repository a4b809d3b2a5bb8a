package distlock

import (
	"context"
	"errors"
	"slices"

	"github.com/godistlock/distlock/internal/base"
)

// grantKey is the context key under which Lock.Context and Do store a contextGrant.
type grantKey struct{}

type contextGrant struct {
	fence  Fence
	lock   *Lock
	ctx    context.Context // cancelled when lock is released or lost
	parent context.Context // the context from which ctx was derived
}

// withLock returns a context that carries l and its fencing token. held must be a child of parent
// that is cancelled when l is released.
func withLock(parent, held context.Context, l *Lock) context.Context {
	return context.WithValue(held, grantKey{}, contextGrant{fence: l.Fence(), lock: l, ctx: held, parent: parent})
}

// LockFrom returns the innermost lock attached to ctx by Do, DoAll or Lock.Context, or nil if there
// is none. Use it to call SQLGuard.Tx inside Do.
func LockFrom(ctx context.Context) *Lock {
	c, _ := ctx.Value(grantKey{}).(contextGrant)
	return c.lock
}

// FenceFrom returns the fencing token of the innermost lock attached to ctx by Do, DoAll or
// Lock.Context. It returns false if there is none.
//
// That token does not protect the keys of outer locks: a process could lose the outer lock, acquire
// the inner one, and pass the outer key's guard with the new token. Use the outer lock's context to
// write the data it protects, or acquire both keys with LockAll.
func FenceFrom(ctx context.Context) (Fence, bool) {
	c, _ := ctx.Value(grantKey{}).(contextGrant)
	return c.fence, c.fence != 0
}

// Go code often replaces its context with a derived one, so a call that ends a lock may be given
// that lock's context. Ending the lock cancels it first, and the call would always give up before
// the commit. The rest of this file lets such a call ignore the cancellation that it causes.

// outlastLock returns the context for a call that ends the locks for which ends returns true. That
// is ctx itself, unless ending one of them cancels ctx. The caller must defer stop.
//
// Otherwise the result has ctx's values and deadline, and is cancelled as awaitInterruption says.
func (c *Cluster) outlastLock(ctx context.Context, ends func(*Lock) bool, only error) (_ context.Context, stop func()) {
	g := outermost(ctx, ends)
	if g.lock == nil || g.parent.Err() != nil || ctx.Done() == nil || ctx.Err() != nil && !wasEnded(ctx) {
		return ctx, func() {}
	}
	limited, cancelTimer := context.WithoutCancel(ctx), func() {}
	if deadline, ok := ctx.Deadline(); ok {
		limited, cancelTimer = context.WithDeadline(limited, deadline)
	}
	call, cancel := context.WithCancelCause(limited)
	var watcher base.WaitGroup
	c.spawner.GoIn(&watcher, func() {
		// The call's own timer reports a deadline, so that its error matches DeadlineExceeded.
		if source := awaitInterruption(call, ctx, g, only); errors.Is(source.Err(), context.Canceled) {
			cancel(context.Cause(source))
		}
	})
	return call, func() {
		cancel(nil)
		cancelTimer()
		watcher.Wait() // a framework such as gin recycles ctx when its handler returns
	}
}

// awaitInterruption blocks until call is done or has to give up, and returns the context that says
// why. The call follows ctx. If the cause is that a lock was deliberately ended, it follows the
// parent of g's context instead. That also covers nested locks, which their holder unlocks first.
//
// If only is not nil, the call also gives up when g's lock ends with any other error.
func awaitInterruption(call, ctx context.Context, g contextGrant, only error) context.Context {
	select {
	case <-call.Done():
		return call
	case <-ctx.Done():
	}
	if !wasEnded(ctx) {
		return ctx
	}
	var lockEnded <-chan struct{}
	if only != nil {
		lockEnded = g.lock.Done()
	}
	for {
		select {
		case <-call.Done():
			return call
		case <-g.parent.Done():
			return g.parent
		case <-lockEnded:
			if !errors.Is(g.lock.Err(), only) {
				return ctx
			}
			lockEnded = nil
		}
	}
}

// wasEnded reports whether ctx was cancelled because a call ended a lock.
func wasEnded(ctx context.Context) bool {
	cause := context.Cause(ctx)
	return errors.Is(cause, ErrUnlocked) || errors.Is(cause, ErrForced) || errors.Is(cause, ErrMoved)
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

// lockOnKey returns the innermost of c's locks on key in ctx, even if it has ended, or nil.
func (c *Cluster) lockOnKey(ctx context.Context, key string) *Lock {
	for {
		g, _ := ctx.Value(grantKey{}).(contextGrant)
		if g.lock == nil || g.lock.cluster == c && slices.Contains(g.lock.Keys(), key) {
			return g.lock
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
