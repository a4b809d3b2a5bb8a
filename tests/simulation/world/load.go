package world

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock"
)

// Load runs workers on every member until it is stopped. The history checks all their results.
type Load struct {
	World     *World
	Workers   int           // per member
	Keys      int           // keep this small to cause contention
	Hold      time.Duration // the usual maximum hold time
	OnlyLocks bool          // only Lock and Unlock, without very short timeouts
	Pause     time.Duration // maximum delay between a worker's calls; 0 means 30 ms

	Stop chan struct{}
	wg   sync.WaitGroup
}

// Begin starts the workers of all existing members.
func (l *Load) Begin(w *World) *Load {
	l.World, l.Stop = w, make(chan struct{})
	for _, m := range w.Members {
		l.add(m)
	}
	return l
}

// add starts m's workers.
func (l *Load) add(m *Member) {
	for k := range l.Workers {
		rng := l.World.RandFor(m.Index, k)
		l.wg.Go(func() { l.work(m, rng) }) // exits after Stop closes and its call returns
	}
}

// End stops the workers and waits for them to return.
func (l *Load) End() {
	close(l.Stop)
	l.wg.Wait()
}

func (l *Load) stopped() bool {
	select {
	case <-l.Stop:
		return true
	default:
		return false
	}
}

func (l *Load) work(m *Member, rng *rand.Rand) {
	for !l.stopped() {
		c := m.Cluster()
		if c == nil {
			time.Sleep(20 * time.Millisecond)
			continue
		}
		key := fmt.Sprintf("k%d", rng.IntN(l.Keys))
		ctx, cancel := context.WithTimeout(context.Background(), time.Duration(rng.Int64N(int64(4*time.Second))))
		switch p := rng.IntN(100); {
		case l.OnlyLocks || p < 60:
			l.Lock(ctx, m, c, key, false, rng)
		case p < 75:
			l.Lock(ctx, m, c, key, true, rng)
		case p < 85: // cancel at about the time of the grant
			short, stop := context.WithTimeout(ctx, time.Duration(rng.Int64N(int64(5*time.Millisecond))))
			l.Lock(short, m, c, key, false, rng)
			stop()
		case p < 91:
			l.checkFence(ctx, c, key)
		case p < 96:
			l.list(ctx, c, key)
		default:
			l.Force(ctx, c, key)
		}
		cancel()
		SleepUpTo(rng, cmp.Or(l.Pause, 30*time.Millisecond))
	}
}

// Lock acquires key, holds it for a random time and releases it, recording each step in the
// history.
func (l *Load) Lock(ctx context.Context, m *Member, c *distlock.Cluster, key string, try bool, rng *rand.Rand) {
	w, a := l.World, l.World.History.BeginCall()
	call := c.Lock
	if try {
		call = c.TryLock
	}
	lock, err := call(ctx, key)
	if err != nil {
		l.Expect("lock", err, context.DeadlineExceeded, distlock.ErrClosed, distlock.ErrHeld, distlock.ErrLeaving)
		return
	}
	n := w.History.Granted(m.Index, a, lock)
	most := l.Hold
	if most >= time.Millisecond && rng.IntN(12) == 0 {
		most = 3 * time.Second
	}
	t := time.NewTimer(time.Duration(rng.Int64N(int64(most))))
	defer t.Stop()
	select {
	case <-n.done:
		l.lostHold(lock)
		return
	case <-t.C:
	case <-l.Stop:
	}
	w.History.Releasing(n)
	rest, cancel := context.WithTimeout(context.Background(), time.Duration(rng.Int64N(int64(3*time.Second))))
	defer cancel()
	err = lock.Unlock(rest)
	if err != nil {
		l.Expect("unlock", err, context.DeadlineExceeded, distlock.ErrNotHeld)
	}
	w.History.Released(n, err)
	select {
	case <-n.done:
	default:
		w.Errorf("Unlock of %q returned (%v) and Done is open", key, err)
	}
}

// lostHold checks the errors reported by a lock that was lost before Unlock was called.
func (l *Load) lostHold(lock *distlock.Lock) {
	reason := lock.Err()
	l.Expect("a lock that was lost", reason, distlock.ErrSessionLost, distlock.ErrForced, distlock.ErrClosed)
	l.World.History.wasLost(errors.Is(reason, distlock.ErrSessionLost))
	if err := lock.Unlock(context.Background()); !errors.Is(err, distlock.ErrNotHeld) || !errors.Is(err, reason) {
		l.World.Errorf("Unlock of %q, which was lost (%v): %v", lock.Key(), reason, err)
	}
}

func (l *Load) checkFence(ctx context.Context, c *distlock.Cluster, key string) {
	h := l.World.History
	fence := h.LatestFence(key)
	if fence == 0 {
		return
	}
	a := h.BeginCall()
	switch err := c.CheckFence(ctx, key, fence); {
	case err == nil:
		h.Read(a, key, fence)
	case errors.Is(err, distlock.ErrStaleFence):
		h.Stale(a, key, fence)
	default:
		l.Expect("check fence", err, context.DeadlineExceeded, distlock.ErrClosed)
	}
}

func (l *Load) list(ctx context.Context, c *distlock.Cluster, key string) {
	a := l.World.History.BeginCall()
	infos, err := c.Locks(ctx, key)
	if err != nil {
		l.Expect("locks", err, context.DeadlineExceeded, distlock.ErrClosed)
		return
	}
	var fence distlock.Fence
	for _, info := range infos {
		if info.Key == key && len(info.Holders) > 0 {
			fence = info.Holders[0].Fence
		}
	}
	l.World.History.Read(a, key, fence)
}

// Force calls ForceUnlock and records it in the history.
func (l *Load) Force(ctx context.Context, c *distlock.Cluster, key string) {
	l.World.History.BeginForce(key)
	err := c.ForceUnlock(ctx, key)
	if err != nil {
		l.Expect("force unlock", err, context.DeadlineExceeded, context.Canceled, distlock.ErrClosed, distlock.ErrNotHeld, distlock.ErrSessionLost)
	}
	l.World.History.EndForce(key, err == nil || errors.Is(err, distlock.ErrNotHeld))
}

// Expect fails the test unless err matches one of the allowed errors.
func (l *Load) Expect(what string, err error, allowed ...error) {
	if !slices.ContainsFunc(allowed, func(e error) bool { return errors.Is(err, e) }) {
		l.World.Errorf("%s: got error %v, want one of %v", what, err, allowed)
	}
}
