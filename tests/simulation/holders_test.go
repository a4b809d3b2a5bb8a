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
	"github.com/godistlock/distlock/internal/harness/fixture"
)

func holdersMatch(holders []distlock.Holder, locks []*distlock.Lock) bool {
	return slices.EqualFunc(holders, locks, func(h distlock.Holder, l *distlock.Lock) bool { return h.Fence == l.Fence() })
}

// wantHolders checks that Holders returns the given locks in their order, and returns the result.
func (m *member) wantHolders(key string, want ...*distlock.Lock) []distlock.Holder {
	m.w.t.Helper()
	got, err := m.cluster().Holders(m.w.until(10*time.Second), key)
	if err != nil || !holdersMatch(got, want) {
		m.w.fatalf("%s: Holders(%q) returned %d holders, %v; want the fences of %d locks", m.cfg.Name, key, len(got), err, len(want))
	}
	return got
}

func (m *member) lockWith(key string, opts ...distlock.LockOption) *distlock.Lock {
	m.w.t.Helper()
	return mustLockAs(m.w.t, m.w.until(20*time.Second), m.cluster(), key, opts...)
}

// holdersWatch checks the states that WatchHolders sends.
type holdersWatch struct {
	w      *world
	states <-chan []distlock.Holder
}

func (m *member) watchHolders(ctx context.Context, key string) holdersWatch {
	m.w.t.Helper()
	states, err := m.cluster().WatchHolders(ctx, key)
	m.w.succeeds(err)
	return holdersWatch{m.w, states}
}

func (h holdersWatch) wantNext(limit time.Duration, want ...*distlock.Lock) (got []distlock.Holder) {
	h.w.t.Helper()
	open := false
	select {
	case got, open = <-h.states:
	case <-time.After(limit):
		h.w.fatalf("no state arrived within %s", limit)
	}
	if !open || !holdersMatch(got, want) {
		h.w.fatalf("the next state is %+v (open: %v), want the fences of %d locks", got, open, len(want))
	}
	return got
}

func (h holdersWatch) wantNone(d time.Duration) {
	h.w.t.Helper()
	select {
	case got, open := <-h.states:
		h.w.fatalf("unexpected state %+v (open: %v)", got, open)
	case <-time.After(d):
	}
}

func (h holdersWatch) wantClosed() {
	h.w.t.Helper()
	h.w.within(time.Second, "the channel is closed", func() bool {
		select {
		case _, open := <-h.states:
			return !open
		default:
			return false
		}
	})
}

func TestFeatureHoldersOfEachKindOfLock(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.startForJobs(3)
		ms := w.leaderFirstOrLast()
		m, other, ctx := ms[0], ms[1], w.until(time.Minute)
		other.lock("job-10")
		m.wantHolders("job-1")
		l := other.lockWith("job-1", distlock.Value([]byte("url")))
		holder := m.wantHolders("job-1", l)[0]
		belongsToOther := holder.Member == other.cfg.Name && !holder.Detached
		if !belongsToOther || string(holder.Value) != "url" || holder.Since.IsZero() {
			w.errorf("the exclusive holder is %+v", holder)
		}
		w.unlock(l)
		m.wantHolders("job-1")

		var shared []*distlock.Lock
		for i := range 6 {
			shared = append(shared, ms[i%3].lockWith("shared", distlock.Shared()))
		}
		w.unlock(shared[0])
		m.wantHolders("shared", shared[1:]...)
		l = other.lockWith("units", distlock.Limit(5), distlock.Weight(3))
		if h := m.wantHolders("units", l, m.lockWith("units", distlock.Limit(5))); h[0].Weight != 3 || h[1].Weight != 1 {
			w.errorf("the semaphore's holders are %+v", h)
		}
		if h := m.wantHolders("detached", other.lockWith("detached", distlock.Detached(time.Hour)))[0]; h.Member != "" || !h.Detached {
			w.errorf("the detached holder is %+v", h)
		}
		other.lockWith("cooldown", distlock.Cooldown(time.Hour))
		w.succeeds(m.cluster().ForceUnlock(ctx, "cooldown"))
		m.wantHolders("cooldown")
		_, err := m.cluster().Holders(ctx, "")
		fixture.WantError(w.t, "Holders without a key", err, distlock.ErrInvalid)
		_, err = m.cluster().WatchHolders(ctx, "")
		fixture.WantError(w.t, "WatchHolders without a key", err, distlock.ErrInvalid)

		// A revoked lock is held until its holder has closed Done or lost its session.
		l = other.lock("revoked")
		watch := m.watchHolders(ctx, "revoked")
		watch.wantNext(time.Second, l)
		w.net.Isolate(other.ip)
		fixture.WantError(w.t, "ForceUnlock", m.cluster().ForceUnlock(w.until(100*time.Millisecond), "revoked"), context.DeadlineExceeded)
		m.wantHolders("revoked", l)
		watch.wantNext(3 * time.Second)
	})
}

func TestVirtualHoldersAbove64KiB(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.startForJobs(3)
		w.members[0].lock("big-1")
		value := bytes.Repeat([]byte("v"), 4000)
		var locks []*distlock.Lock
		for range 20 {
			locks = append(locks, w.members[0].lockWith("big", distlock.Shared(), distlock.Value(value)))
			for _, m := range w.members {
				if h := m.wantHolders("big", locks...); !bytes.Equal(h[len(h)-1].Value, value) {
					w.errorf("the last of %d holders has a wrong value", len(h))
				}
			}
		}
		for _, m := range w.members {
			m.watchHolders(w.t.Context(), "big").wantNext(time.Second, locks...)
		}
	})
}

func TestVirtualHoldersAnswersManyConcurrentCalls(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.startForJobs(3)
		m, ctx := w.others(w.leader())[0], w.until(10*time.Second)
		held, calls := []*distlock.Lock{m.lock("k")}, byTier(1000, 10_000)
		var failed atomic.Int64
		var wg sync.WaitGroup
		for range calls {
			wg.Go(func() {
				if h, err := m.cluster().Holders(ctx, "k"); err != nil || !holdersMatch(h, held) {
					failed.Add(1)
				}
			})
		}
		synctest.Wait()
		began := time.Now()
		m.lock("other")
		w.wantBetween("Lock during the calls", time.Since(began), 0, 50*time.Millisecond)
		wg.Wait()
		if failed.Load() > 0 || held[0].Err() != nil {
			w.errorf("%d calls failed; the lock's error is %v", failed.Load(), held[0].Err())
		}
	})
}

func TestVirtualHoldersNeedsMajority(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.startForJobs(3, func(m *member) { m.cfg.SessionTTL = 0 })
		ms := w.leaderFirstOrLast()
		watch := ms[0].watchHolders(w.t.Context(), "k")
		watch.wantNext(time.Second)
		w.net.Isolate(ms[0].ip)
		_, err := ms[0].cluster().Holders(w.until(time.Second), "k")
		fixture.WantError(w.t, "Holders", err, distlock.ErrNoQuorum)
		l := ms[1].lock("k")
		watch.wantNone(time.Second)
		w.net.HealAll()
		ms[0].wantHolders("k", l)
		watch.wantNext(10*time.Second, l)
	})
}

func TestVirtualHoldersWatchSendsOneStatePerChange(t *testing.T) {
	virtual(t, 1, func(w *world) {
		c, ms, ctx := w.startForJobs(3), w.members, w.until(time.Minute)
		const key, soon = "job-1", 150 * time.Millisecond
		watch := ms[0].watchHolders(ctx, key)
		wantOne := func(want ...*distlock.Lock) []distlock.Holder {
			w.t.Helper()
			got := watch.wantNext(soon, want...)
			watch.wantNone(soon)
			return got
		}
		wantOne()
		l := ms[1].lock(key)
		wantOne(l)

		ms[1].lock("job-10")
		_, err := c.Lock(w.until(soon), key)
		fixture.WantError(w.t, "the waiter", err, context.DeadlineExceeded)
		w.succeeds(l.Extend(ctx, time.Hour))
		w.succeeds(l.Downgrade(ctx))
		watch.wantNone(soon)

		l, err = ms[2].cluster().Adopt(ctx, l.Handle())
		w.succeeds(err)
		if h := wantOne(l)[0]; h.Member != "m2" {
			w.errorf("the holder after Adopt is %+v", h)
		}
		w.unlock(l)
		wantOne()
		wantOne(ms[1].lock(key))
		w.succeeds(c.ForceUnlock(ctx, key))
		wantOne()
		wantOne(ms[1].lockWith(key, distlock.TTL(time.Second), distlock.Cooldown(time.Hour)))
		watch.wantNext(2 * time.Second)
		watch.wantNone(soon)
	})
}

// A grant is detached by a second log entry. A watch on the leader reads between the two.
func TestVirtualHoldersWatchSeesThatALockIsDetached(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.startForJobs(3)
		lead := w.leader()
		updates, err := lead.cluster().WatchHolders(w.until(3*time.Second), "deploy")
		w.succeeds(err)
		time.Sleep(time.Second)
		w.others(lead)[0].lockWith("deploy", distlock.Detached(time.Hour))
		var last []distlock.Holder
		for holders := range updates {
			last = holders
		}
		if len(last) != 1 || last[0].Member != "" || !last[0].Detached {
			w.errorf("the last state is %+v, want a detached lock", last)
		}
	})
}

func TestVirtualHoldersWatchGivesSlowReaderLatestState(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.startForJobs(1)
		m := w.members[0]
		watch := m.watchHolders(w.t.Context(), "k")
		var wg sync.WaitGroup
		for range 100 {
			wg.Go(func() {
				for range 100 {
					err := m.cluster().Do(context.Background(), "k", func(context.Context, distlock.Fence) error {
						time.Sleep(5 * time.Millisecond)
						return nil
					}, distlock.Shared())
					if err != nil {
						w.errorf("Do: %v", err)
						return
					}
				}
			})
		}
		wg.Wait()
		last := m.lock("k")
		time.Sleep(time.Second)
		watch.wantNext(time.Millisecond, last)
		watch.wantNone(time.Second)
	})
}

func TestFeatureHoldersWatchSurvivesLeaderCrash(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.startForJobs(3)
		leader := w.leader()
		ms := w.others(leader)
		watch := ms[0].watchHolders(w.t.Context(), "k")
		watch.wantNext(time.Second)
		w.net.Cut(leader.ip, ms[0].ip) // the event of the grant is lost
		l := ms[1].lock("k")
		leader.crash()
		watch.wantNext(10*time.Second, l)
		_ = l.Unlock(w.until(10 * time.Second)) // fails if the election took longer than the session
		watch.wantNext(3 * time.Second)
	})
}

func TestVirtualHoldersWatchCountsAsWatchUntilClosed(t *testing.T) {
	virtual(t, 1, func(w *world) {
		c, m := w.startForJobs(1), w.members[0]
		ctx, cancel := context.WithCancel(context.Background())
		first := m.watchHolders(ctx, "k")
		for range 255 {
			_, err := c.Watch(context.Background(), "k")
			w.succeeds(err)
		}
		_, err := c.WatchHolders(ctx, "k")
		fixture.WantError(w.t, "watch 257", err, distlock.ErrLimit)
		hasRun := false
		w.succeeds(c.RunShards(w.until(5*time.Second), "shards", 1, func(ctx context.Context, _ int) error {
			hasRun = true
			return stopsAfter(0)(ctx)
		}))
		if !hasRun {
			w.errorf("the watches have kept RunShards from running")
		}
		cancel()
		first.wantClosed()
		synctest.Wait()
		last := m.watchHolders(context.Background(), "k")
		last.wantNext(time.Second)
		w.succeeds(c.Close())
		last.wantClosed()
		_, err = c.WatchHolders(context.Background(), "k")
		fixture.WantError(w.t, "WatchHolders after Close", err, distlock.ErrClosed)
		_, err = c.Holders(context.Background(), "k")
		fixture.WantError(w.t, "Holders after Close", err, distlock.ErrClosed)
	})
}
