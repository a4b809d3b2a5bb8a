package simulation_test

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/tests/simulation/world"
)

func holdersMatch(holders []distlock.Holder, locks []*distlock.Lock) bool {
	return slices.EqualFunc(holders, locks, func(h distlock.Holder, l *distlock.Lock) bool { return h.Fence == l.Fence() })
}

// wantHolders checks that Holders returns the given locks in their order, and returns the result.
func wantHolders(m *world.Member, key string, want ...*distlock.Lock) []distlock.Holder {
	m.World.T.Helper()
	got, err := m.Cluster().Holders(m.World.Until(10*time.Second), key)
	if err != nil || !holdersMatch(got, want) {
		m.World.Fatalf("%s: Holders(%q) returned %d holders, %v; want the fences of %d locks", m.Config.Name, key, len(got), err, len(want))
	}
	return got
}

func lockWith(m *world.Member, key string, opts ...distlock.LockOption) *distlock.Lock {
	m.World.T.Helper()
	return mustLockAs(m.World.T, m.World.Until(20*time.Second), m.Cluster(), key, opts...)
}

// holdersWatch checks the states that WatchHolders sends.
type holdersWatch struct {
	w      *world.World
	states <-chan []distlock.Holder
}

func watchHolders(m *world.Member, ctx context.Context, key string) holdersWatch {
	m.World.T.Helper()
	states, err := m.Cluster().WatchHolders(ctx, key)
	m.World.Succeeds(err)
	return holdersWatch{m.World, states}
}

func (h holdersWatch) wantNext(limit time.Duration, want ...*distlock.Lock) (got []distlock.Holder) {
	h.w.T.Helper()
	open := false
	select {
	case got, open = <-h.states:
	case <-time.After(limit):
		h.w.Fatalf("no state arrived within %s", limit)
	}
	if !open || !holdersMatch(got, want) {
		h.w.Fatalf("the next state is %+v (open: %v), want the fences of %d locks", got, open, len(want))
	}
	return got
}

func (h holdersWatch) wantNone(d time.Duration) {
	h.w.T.Helper()
	select {
	case got, open := <-h.states:
		h.w.Fatalf("unexpected state %+v (open: %v)", got, open)
	case <-time.After(d):
	}
}

func (h holdersWatch) wantClosed() {
	h.w.T.Helper()
	h.w.Within(time.Second, "the channel is closed", func() bool {
		select {
		case _, open := <-h.states:
			return !open
		default:
			return false
		}
	})
}

func TestFeatureHoldersOfEachKindOfLock(t *testing.T) {
	world.Run(t, 2, func(w *world.World) {
		startForJobs(w, 3, world.AcceptsLongLocks)
		ms := leaderFirstOrLast(w)
		m, other, ctx := ms[0], ms[1], w.Until(time.Minute)
		other.Lock("job-10")
		wantHolders(m, "job-1")
		l := lockWith(other, "job-1", distlock.Value([]byte("url")))
		holder := wantHolders(m, "job-1", l)[0]
		belongsToOther := holder.Member == other.Config.Name && !holder.Detached
		if !belongsToOther || string(holder.Value) != "url" || holder.Since.IsZero() {
			w.Errorf("the exclusive holder is %+v", holder)
		}
		w.Unlock(l)
		wantHolders(m, "job-1")

		var shared []*distlock.Lock
		for i := range 6 {
			shared = append(shared, lockWith(ms[i%3], "shared", distlock.Shared()))
		}
		w.Unlock(shared[0])
		wantHolders(m, "shared", shared[1:]...)
		l = lockWith(other, "units", distlock.Limit(5), distlock.Weight(3))
		if h := wantHolders(m, "units", l, lockWith(m, "units", distlock.Limit(5))); h[0].Weight != 3 || h[1].Weight != 1 {
			w.Errorf("the semaphore's holders are %+v", h)
		}
		if h := wantHolders(m, "detached", lockWith(other, "detached", distlock.Detached(time.Hour)))[0]; h.Member != "" || !h.Detached {
			w.Errorf("the detached holder is %+v", h)
		}
		lockWith(other, "cooldown", distlock.Cooldown(time.Hour))
		w.Succeeds(m.Cluster().ForceUnlock(ctx, "cooldown"))
		wantHolders(m, "cooldown")
		_, err := m.Cluster().Holders(ctx, "")
		fixture.WantError(w.T, "Holders without a key", err, distlock.ErrInvalid)
		_, err = m.Cluster().WatchHolders(ctx, "")
		fixture.WantError(w.T, "WatchHolders without a key", err, distlock.ErrInvalid)

		// A revoked lock is held until its holder has closed Done or lost its session.
		l = other.Lock("revoked")
		watch := watchHolders(m, ctx, "revoked")
		watch.wantNext(time.Second, l)
		w.Net.Isolate(other.IP)
		fixture.WantError(w.T, "ForceUnlock", m.Cluster().ForceUnlock(w.Until(100*time.Millisecond), "revoked"), context.DeadlineExceeded)
		wantHolders(m, "revoked", l)
		watch.wantNext(3 * time.Second)
	})
}

func TestVirtualHoldersAbove64KiB(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		startForJobs(w, 3)
		w.Members[0].Lock("big-1")
		value := bytes.Repeat([]byte("v"), 4000)
		var locks []*distlock.Lock
		for range 20 {
			locks = append(locks, lockWith(w.Members[0], "big", distlock.Shared(), distlock.Value(value)))
			for _, m := range w.Members {
				if h := wantHolders(m, "big", locks...); !bytes.Equal(h[len(h)-1].Value, value) {
					w.Errorf("the last of %d holders has a wrong value", len(h))
				}
			}
		}
		for _, m := range w.Members {
			watchHolders(m, w.T.Context(), "big").wantNext(time.Second, locks...)
		}
	})
}

func TestVirtualHoldersAnswersManyConcurrentCalls(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		startForJobs(w, 3)
		m, ctx := w.Others(w.Leader())[0], w.Until(10*time.Second)
		held, calls := []*distlock.Lock{m.Lock("k")}, world.ByTier(1000, 10_000)
		var failed atomic.Int64
		var wg sync.WaitGroup
		for range calls {
			wg.Go(func() {
				if h, err := m.Cluster().Holders(ctx, "k"); err != nil || !holdersMatch(h, held) {
					failed.Add(1)
				}
			})
		}
		synctest.Wait()
		began := time.Now()
		m.Lock("other")
		w.WantBetween("Lock during the calls", time.Since(began), 0, 50*time.Millisecond)
		wg.Wait()
		if failed.Load() > 0 || held[0].Err() != nil {
			w.Errorf("%d calls failed; the lock's error is %v", failed.Load(), held[0].Err())
		}
	})
}

func TestVirtualHoldersNeedsMajority(t *testing.T) {
	world.Run(t, 2, func(w *world.World) {
		startForJobs(w, 3, func(m *world.Member) { m.Config.SessionTTL = 0 })
		ms := leaderFirstOrLast(w)
		watch := watchHolders(ms[0], w.T.Context(), "k")
		watch.wantNext(time.Second)
		w.Net.Isolate(ms[0].IP)
		_, err := ms[0].Cluster().Holders(w.Until(time.Second), "k")
		fixture.WantError(w.T, "Holders", err, distlock.ErrNoQuorum)
		l := ms[1].Lock("k")
		watch.wantNone(time.Second)
		w.Net.HealAll()
		wantHolders(ms[0], "k", l)
		watch.wantNext(10*time.Second, l)
	})
}

func TestVirtualHoldersWatchSendsOneStatePerChange(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		c, ms, ctx := startForJobs(w, 3, world.AcceptsLongLocks), w.Members, w.Until(time.Minute)
		const key, soon = "job-1", 150 * time.Millisecond
		watch := watchHolders(ms[0], ctx, key)
		wantOne := func(want ...*distlock.Lock) []distlock.Holder {
			w.T.Helper()
			got := watch.wantNext(soon, want...)
			watch.wantNone(soon)
			return got
		}
		wantOne()
		l := ms[1].Lock(key)
		wantOne(l)

		ms[1].Lock("job-10")
		_, err := c.Lock(w.Until(soon), key)
		fixture.WantError(w.T, "the waiter", err, context.DeadlineExceeded)
		w.Succeeds(l.Extend(ctx, time.Hour))
		w.Succeeds(l.Downgrade(ctx))
		watch.wantNone(soon)

		l, err = ms[2].Cluster().Adopt(ctx, l.Handle())
		w.Succeeds(err)
		if h := wantOne(l)[0]; h.Member != "m2" {
			w.Errorf("the holder after Adopt is %+v", h)
		}
		w.Unlock(l)
		wantOne()
		wantOne(ms[1].Lock(key))
		w.Succeeds(c.ForceUnlock(ctx, key))
		wantOne()
		wantOne(lockWith(ms[1], key, distlock.TTL(time.Second), distlock.Cooldown(time.Hour)))
		watch.wantNext(2 * time.Second)
		watch.wantNone(soon)
	})
}

// A grant is detached by a second log entry. A watch on the leader reads between the two.
func TestVirtualHoldersWatchSeesThatALockIsDetached(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		startForJobs(w, 3, world.AcceptsLongLocks)
		lead := w.Leader()
		updates, err := lead.Cluster().WatchHolders(w.Until(3*time.Second), "deploy")
		w.Succeeds(err)
		time.Sleep(time.Second)
		lockWith(w.Others(lead)[0], "deploy", distlock.Detached(time.Hour))
		var last []distlock.Holder
		for holders := range updates {
			last = holders
		}
		if len(last) != 1 || last[0].Member != "" || !last[0].Detached {
			w.Errorf("the last state is %+v, want a detached lock", last)
		}
	})
}

func TestVirtualHoldersWatchGivesSlowReaderLatestState(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		startForJobs(w, 1)
		m := w.Members[0]
		watch := watchHolders(m, w.T.Context(), "k")
		var wg sync.WaitGroup
		for range 100 {
			wg.Go(func() {
				for range 100 {
					err := m.Cluster().Do(context.Background(), "k", func(context.Context, distlock.Fence) error {
						time.Sleep(5 * time.Millisecond)
						return nil
					}, distlock.Shared())
					if err != nil {
						w.Errorf("Do: %v", err)
						return
					}
				}
			})
		}
		wg.Wait()
		last := m.Lock("k")
		time.Sleep(time.Second)
		watch.wantNext(time.Millisecond, last)
		watch.wantNone(time.Second)
	})
}

func TestFeatureHoldersWatchSurvivesLeaderCrash(t *testing.T) {
	world.Run(t, 2, func(w *world.World) {
		startForJobs(w, 3)
		leader := w.Leader()
		ms := w.Others(leader)
		watch := watchHolders(ms[0], w.T.Context(), "k")
		watch.wantNext(time.Second)
		w.Net.Cut(leader.IP, ms[0].IP) // the event of the grant is lost
		l := ms[1].Lock("k")
		leader.Crash()
		watch.wantNext(10*time.Second, l)
		_ = l.Unlock(w.Until(10 * time.Second)) // fails if the election took longer than the session
		watch.wantNext(3 * time.Second)
	})
}

func TestVirtualHoldersWatchCountsAsWatchUntilClosed(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		c, m := startForJobs(w, 1), w.Members[0]
		ctx, cancel := context.WithCancel(context.Background())
		first := watchHolders(m, ctx, "k")
		for range 255 {
			_, err := c.Watch(context.Background(), "k")
			w.Succeeds(err)
		}
		_, err := c.WatchHolders(ctx, "k")
		fixture.WantError(w.T, "watch 257", err, distlock.ErrLimit)
		hasRun := false
		w.Succeeds(c.RunShards(w.Until(5*time.Second), "shards", 1, func(ctx context.Context, _ int) error {
			hasRun = true
			return stopsAfter(0)(ctx)
		}))
		if !hasRun {
			w.Errorf("the watches have kept RunShards from running")
		}
		cancel()
		first.wantClosed()
		synctest.Wait()
		last := watchHolders(m, context.Background(), "k")
		last.wantNext(time.Second)
		w.Succeeds(c.Close())
		last.wantClosed()
		_, err = c.WatchHolders(context.Background(), "k")
		fixture.WantError(w.T, "WatchHolders after Close", err, distlock.ErrClosed)
		_, err = c.Holders(context.Background(), "k")
		fixture.WantError(w.T, "Holders after Close", err, distlock.ErrClosed)
	})
}
