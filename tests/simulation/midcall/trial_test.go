//go:build long || slowbuild

package midcall_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/raftfsm"
)

// kind is the kind of lock that a trial uses.
type kind string

const (
	ordinary kind = "ordinary"
	detached kind = "detached"
)

const (
	// heldAt is when a trial acquires the lock that its call acts on.
	heldAt = -4 * time.Second
	// expiry is short enough for a stall to matter. A lock acquired at heldAt is half used up when the
	// fault starts.
	expiry = 8 * time.Second
)

// trial tries one promise, with its call at one distance from the fault. It runs in its own
// goroutine, and all its times are relative to the start of the fault.
type trial struct {
	*run
	kind       kind
	key        string
	callAt     time.Duration
	returnedAt time.Duration
	waits      bool // the call is meant to block until after the fault

	mu       sync.Mutex // guards failures
	failures []string
}

func (t *trial) want(ok bool, format string, args ...any) {
	if ok {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.failures = append(t.failures, fmt.Sprintf("at %v, ", t.now())+fmt.Sprintf(format, args...))
}

// options adds Detached to more if the trial's kind calls for it. The lock outlasts the run.
func (t *trial) options(more ...distlock.LockOption) []distlock.LockOption {
	if t.kind == detached {
		return append([]distlock.LockOption{distlock.Detached(time.Hour)}, more...)
	}
	return more
}

// hold acquires the key before the fault. If that fails, it ends the trial.
func (t *trial) hold(c *distlock.Cluster, at time.Duration, opts ...distlock.LockOption) *distlock.Lock {
	t.sleepUntil(at)
	lock, err := c.Lock(t.background, t.key, opts...)
	if err != nil {
		t.want(false, "Lock before the fault = %v, want nil", err)
		runtime.Goexit()
	}
	return lock
}

// call makes the call under test at the trial's time. An error must be one of documented, or follow
// from a cancelled context or a stopped process.
func (t *trial) call(f func() error, documented ...error) error {
	t.sleepUntil(t.callAt)
	err := f()
	t.returnedAt = t.now()
	if errors.Is(t.ctx.Err(), context.Canceled) {
		documented = append(documented, context.Canceled)
	}
	if t.fate != survives {
		documented = append(documented, distlock.ErrLeaving, distlock.ErrClosed)
	}
	t.want(err == nil || isAny(err, documented...), "the call returned %q, want nil or one of %q", err, documented)
	return err
}

// queueBehind makes the other process wait for the key, and checks mutual exclusion when it gets
// it. It keeps the key until the cluster has recovered, so that a repeated or late request would
// hit it. The returned function waits for all that, and returns the time of the grant.
func (t *trial) queueBehind(holder *distlock.Lock) (await func() time.Duration) {
	work := holder.Context(context.Background())
	var grantedAt time.Duration
	var next sync.WaitGroup
	next.Go(func() {
		err := t.other.Do(t.background, t.key, func(_ context.Context, fence distlock.Fence) error {
			grantedAt = t.now()
			t.want(work.Err() != nil, "the next holder got the key, want the previous holder's context to be cancelled first")
			t.want(holder.Err() != nil, "the next holder got the key, want Done to close first")
			t.want(fence > holder.Fence(), "the next holder got token %d, want more than %d", fence, holder.Fence())
			t.sleepUntil(recoveredAt)
			return nil
		})
		t.want(err == nil, "the next holder's Do = %v, want nil", err)
	})
	return func() time.Duration {
		next.Wait()
		return grantedAt
	}
}

// releaseAfterRecovery ends lock, if it is still held, without relying on its process.
func (t *trial) releaseAfterRecovery(lock *distlock.Lock) {
	t.sleepUntil(recoveredAt)
	err := t.other.Release(t.background, lock.Handle())
	t.want(err == nil || errors.Is(err, distlock.ErrNotHeld), "Release after the fault = %v, want nil or ErrNotHeld", err)
}

// wantFreeAfterRecovery checks that no grant, request or cooldown is left on keys.
func (t *trial) wantFreeAfterRecovery(keys ...string) {
	t.sleepUntil(recoveredAt)
	lock, err := t.other.LockAll(t.background, keys, distlock.Wait(time.Second))
	t.want(err == nil, "LockAll after the fault = %v, want the keys to be free", err)
	if err == nil {
		lock.Unlock(t.background)
	}
}

// mayStrand reports whether the victim may crash before it can release a detached lock.
func (t *trial) mayStrand() bool { return t.kind == detached && t.fate == crashes }

// isReleased reports whether the end of lock is committed. It looks into the voters instead of
// asking them, because a release that is only queued would overtake the question.
func (t *trial) isReleased(lock *distlock.Lock) bool {
	return slices.ContainsFunc(t.states, func(state *raftfsm.FSM) bool {
		_, held := state.View().Grant(t.key, uint64(lock.Fence()))
		return !held
	})
}

// whenDone returns a function that waits for Done to close, and returns when it did.
func (t *trial) whenDone(lock *distlock.Lock) (await func() time.Duration) {
	closedAt := make(chan time.Duration, 1)
	go func() {
		select {
		case <-lock.Done():
		case <-t.background.Done():
		}
		closedAt <- t.now()
	}()
	return func() time.Duration { return <-closedAt }
}

// wantExpiresAt checks that Done closes at the given time, unless the lock is lost before.
func (t *trial) wantExpiresAt(lock *distlock.Lock, at time.Duration) {
	got := t.whenDone(lock)()
	lostBefore := got < at && isAny(lock.Err(), distlock.ErrSessionLost, distlock.ErrClosed)
	t.want(got == at || lostBefore, "Done closed with %q, want it to expire at %v", lock.Err(), at)
}

// wantLoss checks the error of a call on a lost lock.
func (t *trial) wantLoss(call string, err error, lock *distlock.Lock) {
	t.want(errors.Is(err, distlock.ErrNotHeld) && errors.Is(err, lock.Err()), "%s = %v, want ErrNotHeld and %q", call, err, lock.Err())
}

// side says which process holds the lock when a call acts on another process's lock.
type side string

const (
	onVictim side = "the victim's lock"
	byVictim side = "called by the victim"
)

func (t *trial) parties(s side) (holder, caller *distlock.Cluster) {
	if s == onVictim {
		return t.victim, t.other
	}
	return t.other, t.victim
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}
