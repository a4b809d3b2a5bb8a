package simulation_test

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

// load runs workers on every member until it is stopped. The history checks all their results.
type load struct {
	w         *world
	workers   int           // per member
	keys      int           // keep this small to cause contention
	hold      time.Duration // the usual upper bound for holding a lock
	onlyLocks bool          // only Lock and Unlock, without very short timeouts
	pause     time.Duration // the longest wait between two calls of a worker; 0: 30 ms

	stop chan struct{}
	wg   sync.WaitGroup
}

// begin starts the workers of all existing members.
func (l *load) begin(w *world) *load {
	l.w, l.stop = w, make(chan struct{})
	for _, m := range w.members {
		l.add(m)
	}
	return l
}

// add starts the workers of one more member.
func (l *load) add(m *member) {
	for k := range l.workers {
		rng := l.w.rngFor(m.i, k)
		l.wg.Go(func() { l.work(m, rng) }) // ends after stop, when its current call returns
	}
}

// rngFor returns the random source of one worker.
func (w *world) rngFor(member, worker int) *rand.Rand {
	return rand.New(rand.NewPCG(w.seed, uint64(1000*member+worker+1)))
}

func (l *load) end() {
	close(l.stop)
	l.wg.Wait()
}

func (l *load) stopped() bool {
	select {
	case <-l.stop:
		return true
	default:
		return false
	}
}

func (l *load) work(m *member, rng *rand.Rand) {
	for !l.stopped() {
		c := m.cluster()
		if c == nil {
			time.Sleep(20 * time.Millisecond)
			continue
		}
		key := fmt.Sprintf("k%d", rng.IntN(l.keys))
		ctx, cancel := context.WithTimeout(context.Background(), time.Duration(rng.Int64N(int64(4*time.Second))))
		switch p := rng.IntN(100); {
		case l.onlyLocks || p < 60:
			l.lock(ctx, m, c, key, false, rng)
		case p < 75:
			l.lock(ctx, m, c, key, true, rng)
		case p < 85: // cancel at about the time of the grant
			short, stop := context.WithTimeout(ctx, time.Duration(rng.Int64N(int64(5*time.Millisecond))))
			l.lock(short, m, c, key, false, rng)
			stop()
		case p < 91:
			l.checkFence(ctx, c, key)
		case p < 96:
			l.list(ctx, c, key)
		default:
			l.force(ctx, c, key)
		}
		cancel()
		sleepUpTo(rng, cmp.Or(l.pause, 30*time.Millisecond))
	}
}

func sleepUpTo(rng *rand.Rand, most time.Duration) {
	time.Sleep(time.Duration(rng.Int64N(int64(most))))
}

// lock locks, holds and unlocks.
func (l *load) lock(ctx context.Context, m *member, c *distlock.Cluster, key string, try bool, rng *rand.Rand) {
	w, a := l.w, l.w.history.beginCall()
	call := c.Lock
	if try {
		call = c.TryLock
	}
	lock, err := call(ctx, key)
	if err != nil {
		l.expect("lock", err, context.DeadlineExceeded, distlock.ErrClosed, distlock.ErrHeld, distlock.ErrLeaving)
		return
	}
	n := w.history.granted(m.i, a, lock)
	most := l.hold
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
	case <-l.stop:
	}
	w.history.releasing(n)
	rest, cancel := context.WithTimeout(context.Background(), time.Duration(rng.Int64N(int64(3*time.Second))))
	defer cancel()
	err = lock.Unlock(rest)
	if err != nil {
		l.expect("unlock", err, context.DeadlineExceeded, distlock.ErrNotHeld)
	}
	w.history.released(n, err)
	select {
	case <-n.done:
	default:
		w.errorf("Unlock of %q returned (%v) and Done is open", key, err)
	}
}

// lostHold checks the errors of a lock that ended without Unlock.
func (l *load) lostHold(lock *distlock.Lock) {
	reason := lock.Err()
	l.expect("a lock that was lost", reason, distlock.ErrSessionLost, distlock.ErrForced, distlock.ErrClosed)
	l.w.history.wasLost(errors.Is(reason, distlock.ErrSessionLost))
	if err := lock.Unlock(context.Background()); !errors.Is(err, distlock.ErrNotHeld) || !errors.Is(err, reason) {
		l.w.errorf("Unlock of %q, which was lost (%v): %v", lock.Key(), reason, err)
	}
}

func (l *load) checkFence(ctx context.Context, c *distlock.Cluster, key string) {
	h := l.w.history
	fence := h.latestFence(key)
	if fence == 0 {
		return
	}
	a := h.beginCall()
	switch err := c.CheckFence(ctx, key, fence); {
	case err == nil:
		h.read(a, key, fence)
	case errors.Is(err, distlock.ErrStaleFence):
		h.stale(a, key, fence)
	default:
		l.expect("check fence", err, context.DeadlineExceeded, distlock.ErrClosed)
	}
}

func (l *load) list(ctx context.Context, c *distlock.Cluster, key string) {
	a := l.w.history.beginCall()
	infos, err := c.Locks(ctx, key)
	if err != nil {
		l.expect("locks", err, context.DeadlineExceeded, distlock.ErrClosed)
		return
	}
	var fence distlock.Fence
	for _, info := range infos {
		if info.Key == key && len(info.Holders) > 0 {
			fence = info.Holders[0].Fence
		}
	}
	l.w.history.read(a, key, fence)
}

func (l *load) force(ctx context.Context, c *distlock.Cluster, key string) {
	l.w.history.beginForce(key)
	err := c.ForceUnlock(ctx, key)
	if err != nil {
		l.expect("force unlock", err, context.DeadlineExceeded, context.Canceled, distlock.ErrClosed, distlock.ErrNotHeld, distlock.ErrSessionLost)
	}
	l.w.history.endForce(key, err == nil || errors.Is(err, distlock.ErrNotHeld))
}

// expect fails the test unless err matches one of the allowed errors.
func (l *load) expect(what string, err error, allowed ...error) {
	if !slices.ContainsFunc(allowed, func(e error) bool { return errors.Is(err, e) }) {
		l.w.errorf("%s: got error %v, want one of %v", what, err, allowed)
	}
}
