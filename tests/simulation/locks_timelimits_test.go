package simulation_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// In these tests a step must finish before a short time limit ends. Only virtual time ensures that.

// startPair starts three voters. It returns a context for the test and two of the voters.
func startPair(w *world.World) (ctx context.Context, a, b *distlock.Cluster) {
	w.T.Helper()
	a = startForJobs(w, 3, world.AcceptsLongLocks, world.DefaultSessionTTL)
	return w.Until(time.Minute), a, w.Members[1].Cluster()
}

// wantHeld checks that both the holder and c consider l held.
func wantHeld(t *testing.T, ctx context.Context, c *distlock.Cluster, l *distlock.Lock) {
	t.Helper()
	select {
	case <-l.Done():
		t.Errorf("Done of %q is closed: %v", l.Key(), l.Err())
	default:
	}
	if l.Err() != nil {
		t.Errorf("Err of %q is %v", l.Key(), l.Err())
	}
	if err := c.CheckFence(ctx, l.Key(), l.Fence()); err != nil {
		t.Error(err)
	}
}

// eventTypes returns the types of the next n events.
func eventTypes(t testing.TB, ctx context.Context, events <-chan distlock.Event, n int) (got []distlock.EventType) {
	t.Helper()
	index := uint64(0)
	for range n {
		select {
		case e, ok := <-events:
			if !ok {
				t.Fatalf("the channel is closed after %q", got)
			}
			if e.Index < index {
				t.Errorf("index %d after %d", e.Index, index)
			}
			index = e.Index
			got = append(got, e.Type)
		case <-ctx.Done():
			t.Fatalf("not in time: only %q came", got)
		}
	}
	return got
}

func TestVirtualTTL(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		t := w.T
		ctx, a, b := startPair(w)
		const ttl = 300 * time.Millisecond
		events, err := b.Watch(ctx, "k")
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		l := mustLockAs(t, ctx, a, "k", distlock.TTL(ttl))
		next := mustLockAs(t, ctx, b, "k")
		if took := time.Since(began); took < ttl {
			t.Errorf("the next grant came after %v", took)
		}
		wantDone(t, l, distlock.ErrExpired)
		for range 2 {
			err := l.Unlock(ctx)
			fixture.WantError(t, "Unlock", err, distlock.ErrNotHeld)
			fixture.WantError(t, "Unlock", err, distlock.ErrExpired)
		}
		err = l.Extend(ctx, ttl)
		fixture.WantError(t, "Extend", err, distlock.ErrNotHeld)
		fixture.WantError(t, "Extend", err, distlock.ErrExpired)
		w.Unlock(next)
		if got := eventTypes(t, ctx, events, 5); !slices.Equal(got, []distlock.EventType{distlock.EventGranted, distlock.EventQueued, distlock.EventExpired, distlock.EventGranted, distlock.EventReleased}) {
			t.Errorf("events %q", got)
		}
		for _, d := range []time.Duration{0, -1} {
			fixture.WantError(t, "Extend", next.Extend(ctx, d), distlock.ErrInvalid)
		}
		fixture.WantError(t, "Extend", next.Extend(ctx, fixture.MaxLockTime+1), distlock.ErrLimit)
	})
}

func TestVirtualExtend(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		t := w.T
		ctx, a, b := startPair(w)
		l := mustLockAs(t, ctx, a, "k", distlock.TTL(500*time.Millisecond))
		if err := l.Extend(ctx, time.Hour); err != nil {
			t.Fatal(err)
		}
		plain := mustLockAs(t, ctx, a, "plain")
		const short = 200 * time.Millisecond
		began := time.Now()
		if err := plain.Extend(ctx, short); err != nil { // adds a TTL to a lock without one
			t.Fatal(err)
		}
		w.Unlock(mustLockAs(t, ctx, b, "plain"))
		wantDone(t, plain, distlock.ErrExpired)
		if took := time.Since(began); took < short {
			t.Errorf("the lock ended after %v", took)
		}
		if l.Err() != nil {
			t.Error(l.Err())
		}
		w.Unlock(l)
	})
}

func TestVirtualDetachedEndsByItsTime(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		t := w.T
		ctx, a, b := startPair(w)
		const time0 = 500 * time.Millisecond
		began := time.Now()
		l := mustLockAs(t, ctx, a, "k", distlock.Detached(time0))
		next := mustLockAs(t, ctx, b, "k")
		if took := time.Since(began); took < time0 {
			t.Errorf("ended after %v", took)
		}
		wantDone(t, l, distlock.ErrExpired)
		w.Unlock(next)
		long := mustLockAs(t, ctx, a, "long", distlock.Detached(time0))
		if err := long.Extend(ctx, time.Hour); err != nil {
			t.Fatal(err)
		}
		other := mustLockAs(t, ctx, a, "other", distlock.Detached(time0)) // outlasts long's original time
		w.Unlock(mustLockAs(t, ctx, b, "other"))
		wantDone(t, other, distlock.ErrExpired)
		wantHeld(t, ctx, b, long)
		w.Unlock(long)
		w.Unlock(mustLockAs(t, ctx, b, "long"))
	})
}

func TestVirtualCooldown(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		t := w.T
		ctx, a, b := startPair(w)
		const cool = 400 * time.Millisecond
		l := mustLockAs(t, ctx, a, "k", distlock.Cooldown(cool))
		w.Unlock(l) // Unlock starts no cooldown
		l, err := b.TryLock(ctx, "k", distlock.Cooldown(cool))
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if err := a.ForceUnlock(ctx, "k"); err != nil {
			t.Fatal(err)
		}
		_, err = a.TryLock(ctx, "k")
		fixture.WantError(t, "TryLock", err, distlock.ErrHeld, "cooldown")
		// A key in cooldown has no holder.
		fixture.WantError(t, "ForceUnlock", a.ForceUnlock(ctx, "k"), distlock.ErrNotHeld)
		fixture.WantError(t, "CheckFence", a.CheckFence(ctx, "k", l.Fence()), distlock.ErrStaleFence)
		next := mustLockAs(t, ctx, a, "k")
		if took := time.Since(began); took < cool {
			t.Errorf("granted %v after it was lost", took)
		}
		w.Unlock(next)
		// Expiry starts a cooldown too.
		mustLockAs(t, ctx, a, "e", distlock.TTL(100*time.Millisecond), distlock.Cooldown(cool))
		began = time.Now()
		w.Unlock(mustLockAs(t, ctx, b, "e"))
		if took := time.Since(began); took < cool {
			t.Errorf("granted %v after its time began", took)
		}
		released := mustLockAs(t, ctx, a, "r", distlock.Cooldown(time.Hour))
		if err := b.Release(ctx, released.Handle()); err != nil {
			t.Fatal(err)
		}
		_, err = b.TryLock(ctx, "r")
		fixture.WantError(t, "TryLock after Release by another process", err, distlock.ErrHeld, "cooldown")
		mustLockAs(t, ctx, a, "l", distlock.Cooldown(time.Hour))
		soon, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
		defer cancel()
		fixture.WantError(t, "Leave with a held lock", a.Leave(soon), context.DeadlineExceeded)
		_, err = b.TryLock(ctx, "l")
		fixture.WantError(t, "TryLock after Leave gave up", err, distlock.ErrHeld, `held by "m0"`)
		time.Sleep(fixture.DefaultSessionTTL + 2*time.Second)
		_, err = b.TryLock(ctx, "l")
		fixture.WantError(t, "TryLock after the session expired", err, distlock.ErrHeld, "cooldown")
	})
}

func TestVirtualCancelledWaitLeavesNothing(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		startForJobs(w, 3)
		t, ctx := w.T, w.Until(30*time.Second)
		l := w.Members[0].Lock("k")
		short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
		defer cancel()
		if _, err := w.Members[1].Cluster().Lock(short, "k"); !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, distlock.ErrNoQuorum) {
			t.Errorf("a wait that timed out: %v", err)
		}
		w.Within(20*time.Second, "the waiter is gone", func() bool {
			infos, err := w.Members[0].Cluster().Locks(ctx, "k")
			return err == nil && len(infos) == 1 && len(infos[0].Waiters) == 0
		})
		w.Unlock(l)
		if infos, err := w.Members[0].Cluster().Locks(ctx, ""); err != nil || len(infos) != 0 {
			t.Errorf("left behind: %v, %v", infos, err)
		}
	})
}

// When a holder dies, the next waiter gets the lock after the TTL, and never before the holder's
// Done could have closed.
func TestVirtualLockOfDeadProcessPassesOn(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		const ttl = 2 * time.Second
		startForJobs(w, 3, func(m *world.Member) { m.Config.SessionTTL = ttl })
		t := w.T
		victim := w.Leader().Index
		old := w.Members[victim].Lock("k")
		w.Members[victim].Crash()
		died := time.Now()
		l := w.Members[(victim+1)%3].Lock("k")
		waited := time.Since(died)
		// The last acknowledged renewal was sent at most a little over TTL/6 before the crash.
		if least := ttl*4/5 - ttl/6 - ttl/12; waited < least {
			t.Errorf("granted %s after the holder's end, its Done could have closed as late as %s", waited, least)
		}
		if waited > 3*ttl+time.Second {
			t.Errorf("granted only %s after the holder's end", waited)
		}
		if l.Fence() <= old.Fence() {
			t.Errorf("fence %d after %d", l.Fence(), old.Fence())
		}
	})
}

// Without a leader, a call returns ErrNoQuorum as soon as its context ends.
func TestVirtualNoLeader(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		// The session must not expire during the test.
		startForJobs(w, 3, func(m *world.Member) { m.Config.SessionTTL = fixture.MaxSessionTTL })
		t, ctx := w.T, w.Until(60*time.Second)
		held := w.Members[0].Lock("held")
		w.Members[1].Crash()
		w.Members[2].Crash()
		a := w.Members[0].Cluster()
		w.Within(20*time.Second, "it sees that nobody leads", func() bool { return !a.Status().Ready })
		var calls sync.WaitGroup
		for name, call := range map[string]func(context.Context) error{
			"Lock":        func(ctx context.Context) error { _, err := a.Lock(ctx, "k"); return err },
			"TryLock":     func(ctx context.Context) error { _, err := a.TryLock(ctx, "k"); return err },
			"Do":          func(ctx context.Context) error { return a.Do(ctx, "k", nil) },
			"Unlock":      held.Unlock,
			"Locks":       func(ctx context.Context) error { _, err := a.Locks(ctx, ""); return err },
			"CheckFence":  func(ctx context.Context) error { return a.CheckFence(ctx, "held", held.Fence()) },
			"ForceUnlock": func(ctx context.Context) error { return a.ForceUnlock(ctx, "k") },
		} {
			for _, how := range []error{context.DeadlineExceeded, context.Canceled} {
				calls.Go(func() {
					short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
					defer cancel()
					if how == context.Canceled {
						short, cancel = context.WithCancel(ctx)
						time.AfterFunc(100*time.Millisecond, cancel)
					}
					began := time.Now()
					err := call(short)
					if took := time.Since(began); took > 100*time.Millisecond {
						t.Errorf("%s returned only after %s", name, took)
					}
					fixture.WantError(t, name, err, distlock.ErrNoQuorum)
					fixture.WantError(t, name, err, how)
				})
			}
		}
		calls.Wait()
	})
}
