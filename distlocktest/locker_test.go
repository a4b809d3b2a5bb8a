package distlocktest_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

func wantHeld(t *testing.T, l *distlocktest.Locker, keys ...string) {
	t.Helper()
	if got := l.Held(); !slices.Equal(got, keys) {
		t.Fatalf("Held returns %q, want %q", got, keys)
	}
}

func TestLockerBehavesLikeACluster(t *testing.T) {
	check := func(t *testing.T, a, b distlock.Locker) {
		checkOrder(t, a, b)
		checkKinds(t, a, b)
		checkDeadlock(t, a, b)
	}
	synctest.Test(t, func(t *testing.T) {
		l := distlocktest.NewLocker(t)
		check(t, l, l.Other())
	})
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3)
		check(t, c.Member(0), c.Member(1))
	})
}

func checkOrder(t *testing.T, a, b distlock.Locker) {
	first := lock(t, a, "queue")
	served := make(chan int)
	for i, l := range []distlock.Locker{b, a, b} {
		go l.Do(t.Context(), "queue", func(context.Context, distlock.Fence) error { served <- i; return nil })
		time.Sleep(10 * time.Millisecond)
	}
	wantErr(t, first.Unlock(t.Context()), nil)
	if order := []int{<-served, <-served, <-served}; !slices.IsSorted(order) {
		t.Errorf("the order is %v", order)
	}
}

func checkKinds(t *testing.T, a, b distlock.Locker) {
	_, err := a.Lock(t.Context(), "")
	wantErr(t, err, distlock.ErrInvalid)
	lock(t, a, "pool", distlock.Limit(2))
	lock(t, b, "pool", distlock.Limit(2))
	_, err = b.TryLock(t.Context(), "pool", distlock.Limit(2))
	wantErr(t, err, distlock.ErrHeld)
	for _, limit := range []distlock.LockOption{distlock.TTL(time.Second), distlock.Detached(time.Second)} {
		l := lock(t, a, "timed", limit)
		wantErr(t, lock(t, b, "timed").Unlock(t.Context()), nil)
		wantErr(t, l.Err(), distlock.ErrExpired)
	}
}

func checkDeadlock(t *testing.T, a, b distlock.Locker) {
	x := lock(t, a, "x")
	y := lock(t, b, "y")
	older := make(chan error, 1)
	go func() {
		_, err := a.Lock(x.Context(t.Context()), "y")
		older <- err
	}()
	time.Sleep(10 * time.Millisecond)
	_, err := b.Lock(y.Context(within(t, time.Second)), "x")
	wantErr(t, err, distlock.ErrDeadlock)
	wantErr(t, y.Unlock(t.Context()), nil)
	wantErr(t, <-older, nil)
}

func TestLoseEndsAllHeldLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := distlocktest.NewLocker(t)
		all, err := l.LockAll(t.Context(), []string{"c", "a"}, distlock.Shared())
		wantErr(t, err, nil)
		lock(t, l, "a", distlock.Shared())
		other := lock(t, l.Other(), "b")
		go l.Lock(t.Context(), "b")
		time.Sleep(time.Hour)
		wantHeld(t, l, "a", "c")
		l.Lose()
		wantErr(t, all.Err(), distlock.ErrSessionLost)
		wantHeld(t, l)
		_, err = l.Other().TryLock(t.Context(), "a")
		wantErr(t, err, nil)
		wantErr(t, other.Unlock(t.Context()), nil)
		synctest.Wait()
		wantHeld(t, l, "b") // the waiter has queued again
	})
}

func TestCutLockerHasNoQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := distlocktest.NewLocker(t)
		held := lock(t, l, "k")
		l.Cut()
		for _, p := range []distlock.Locker{l, l.Other()} {
			_, err := p.Lock(within(t, time.Millisecond), "free")
			wantErr(t, err, distlock.ErrNoQuorum)
			wantErr(t, err, context.DeadlineExceeded)
		}
		l.Heal()
		wantErr(t, held.Err(), nil)
		l.Cut()
		time.Sleep(ttl)
		wantErr(t, held.Err(), distlock.ErrSessionLost)
		l.Heal()
		_, err := l.Other().TryLock(t.Context(), "k")
		wantErr(t, err, nil)
	})
}

func TestPausedLockerLosesItsLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := distlocktest.NewLocker(t)
		checkPause(t, l, l.Other(), l.Pause, l.Resume)
	})
}

func TestLockerFaultsCombineInAnyOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := distlocktest.NewLocker(t)
		steps := []func(){l.Cut, l.Heal, l.Pause, l.Resume, l.Lose}
		for n := range 5 * 5 * 5 {
			for _, step := range []func(){steps[n%5], steps[n/5%5], steps[n/25], l.Heal, l.Resume} {
				step()
			}
			wantErr(t, lock(t, l, "k").Unlock(t.Context()), nil)
		}
	})
}
