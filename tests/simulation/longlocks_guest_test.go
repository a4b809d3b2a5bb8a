package simulation_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// These tests continue longlocks_pages_test.go with what the pages cost the store.

// fullDatabase is a store that has given the service one connection, and refuses any other. Like a
// SQL driver, it closes the connection of a cancelled call.
type fullDatabase struct {
	*world.Table
	isFull, isBusy, isClosed atomic.Bool
	stalledUntil             atomic.Int64 // in Unix nanoseconds
}

func (s *fullDatabase) use(ctx context.Context) error {
	if !s.isFull.Load() {
		return nil
	}
	if s.isClosed.Load() || !s.isBusy.CompareAndSwap(false, true) {
		return errors.New("too many clients")
	}
	defer s.isBusy.Store(false)
	if !world.SleepWithin(ctx, max(witnessCall, time.Until(time.Unix(0, s.stalledUntil.Load())))) {
		s.isClosed.Store(true)
	}
	return ctx.Err()
}

func (s *fullDatabase) Load(ctx context.Context, name string) ([]byte, string, error) {
	if err := s.use(ctx); err != nil {
		return nil, "", err
	}
	return s.Table.Load(ctx, name)
}

func (s *fullDatabase) Swap(ctx context.Context, name, version string, record []byte) (string, bool, error) {
	if err := s.use(ctx); err != nil {
		return "", false, err
	}
	return s.Table.Swap(ctx, name, version, record)
}

// A churn replaces long locks in random order, at a steady rate. It runs in one process.
type churn struct {
	persistent
	member *world.Member

	mu                 sync.Mutex // guards the fields below
	held               []*distlock.Lock
	locking, unlocking []time.Duration
}

func (o persistent) newChurn(m *world.Member, held int) *churn {
	return &churn{persistent: o, member: m, held: o.lockMany(m, held, time.Hour)}
}

// run returns when all of its calls have.
func (c *churn) run(perSecond int, length time.Duration) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(time.Second / time.Duration(perSecond)) {
		calls.Go(c.replaceOne)
	}
}

func (c *churn) replaceOne() {
	began := time.Now()
	next, err := c.member.Cluster().Lock(c.Until(time.Minute), fmt.Sprintf("order/%030d", rand.Uint64()), distlock.Detached(time.Hour))
	if err != nil {
		return // the test looks at the times of the others
	}
	old, granted := c.swap(next), time.Now()
	_ = old.Unlock(c.Until(time.Minute)) // the test looks at the keys
	c.mu.Lock()
	defer c.mu.Unlock()
	c.locking, c.unlocking = append(c.locking, granted.Sub(began)), append(c.unlocking, time.Since(granted))
}

func (c *churn) swap(next *distlock.Lock) (old *distlock.Lock) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := rand.N(len(c.held))
	old, c.held[i] = c.held[i], next
	return old
}

func TestVirtualPagesOnAFullDatabaseCostNoOrdinaryLock(t *testing.T) {
	for name, c := range map[string]struct {
		perSecond int
		stall     time.Duration
	}{"it stalls": {5, 4 * time.Second}, "pages keep the connection busy": {40, 0}} {
		t.Run(name, func(t *testing.T) {
			store := &fullDatabase{Table: world.NewTable()}
			withPersistent(t, 1, store, func(o persistent) {
				load, held := o.newChurn(o.all[0], 100), o.lock(o.all[0], "ordinary")
				store.isFull.Store(true)
				for i := range 3 {
					time.AfterFunc(time.Duration(i)*7300*time.Millisecond, func() { store.stalledUntil.Store(time.Now().Add(c.stall).UnixNano()) })
				}
				load.run(c.perSecond, 25*time.Second)
				if err := held.Err(); err != nil {
					o.Errorf("the ordinary lock is lost, and no fault explains that: %v", err)
				}
			})
		})
	}
}

func TestVirtualLocksThatEndInRandomOrderWriteLittle(t *testing.T) {
	withPages(t, 1, func(o persistent, store *pagedStore) {
		load := o.newChurn(o.all[0], 150)
		load.run(20, 20*time.Second) // the first locks came in one burst, and so share a few pages
		before := store.bytes.Load()
		load.run(20, 10*time.Second)
		if perDay := (store.bytes.Load() - before) * 8640; perDay > 6e9 {
			o.Errorf("20 locks a second write %d MB a day, want at most 6 GB", perDay/1e6)
		}
	})
}

// onKubernetes is like withPages, for a single process whose Role allows the given number of pages.
func onKubernetes(t *testing.T, pages int, f func(o persistent, store *pagedStore)) {
	t.Helper()
	world.Run(t, 1, func(w *world.World) {
		store := newPagedStore()
		store.isKubernetes = true
		store.allow(pages)
		f(startPersistent(w, 1, store), store)
	})
}

// metric returns the value of one of m's metrics, which must have a single series.
func (o persistent) metric(m *world.Member, name string) float64 {
	o.T.Helper()
	all := m.Cluster().Metrics()
	i := slices.IndexFunc(all, func(metric distlock.Metric) bool { return metric.Name == name })
	if i < 0 {
		o.Fatalf("there is no metric %s", name)
	}
	return all[i].Value
}

// wantWithinEtcdsShare runs load twice, and checks the pace of the second run.
func (o persistent) wantWithinEtcdsShare(store *pagedStore, load func()) {
	o.T.Helper()
	load()
	before, began := store.bytes.Load(), time.Now()
	load()
	const burst = 400_000 // the writes may get this far ahead once, not in each run
	if kept := float64(store.bytes.Load()-before-burst) / time.Since(began).Minutes() * 10; kept > 250e6 {
		o.Errorf("etcd would keep %.0f MB, want at most 250", kept/1e6)
	}
}

func TestVirtualPagesKeepThePaceOfKubernetes(t *testing.T) {
	onKubernetes(t, 24, func(o persistent, store *pagedStore) {
		m := o.all[0]
		load, held := o.newChurn(m, 2400), o.lock(m, "ordinary")
		time.Sleep(2 * time.Second)
		paced := o.metric(m, "distlock_witness_paced_seconds_total")
		load.run(10, 5*time.Second)
		if got := o.metric(m, "distlock_witness_paced_seconds_total"); got != paced {
			o.Errorf("ten locks a second have waited for %.2f s, want no wait", got-paced)
		}

		o.wantWithinEtcdsShare(store, func() { load.run(100, 4*time.Second) })
		o.WantBetween("the longest Lock", slices.Max(load.locking), 500*time.Millisecond, 1500*time.Millisecond)
		o.WantBetween("the longest Unlock", slices.Max(load.unlocking), 500*time.Millisecond, 1500*time.Millisecond)
		if got := o.metric(m, "distlock_witness_paced_seconds_total") - paced; got < 5 || got > 12 {
			o.Errorf("the metric shows a wait of %.1f s, want about the 8 s of the load", got)
		}
		o.Unlock(held)

		takeovers := o.ReadRecord(store).Takeovers
		load.run(100, time.Second) // uses up the burst
		o.restartGracefully(m)
		o.wantExactly(m, load.held)
		if got := o.ReadRecord(store).Takeovers; got != takeovers {
			o.Errorf("the record counts %d takeovers, want %d after a clean shutdown", got, takeovers)
		}
	})
}

// Each extension outgrows the stored time, so it needs a heartbeat.
func TestVirtualLocksInTheRecordKeepThePaceOfKubernetes(t *testing.T) {
	onKubernetes(t, 0, func(o persistent, store *pagedStore) {
		var locks []*distlock.Lock
		for i := range 2 {
			locks = append(locks, o.lock(o.all[0], fmt.Sprintf("%01000d", i), distlock.Detached(time.Hour)))
		}
		store.callTime.Store(int64(time.Millisecond))
		expiry := time.Hour
		o.wantWithinEtcdsShare(store, func() {
			for end := time.Now().Add(4 * time.Second); time.Now().Before(end); {
				expiry += time.Minute
				o.Succeeds(locks[0].Extend(o.Until(time.Second), expiry))
			}
		})
	})
}

// With so many pages, one write of each takes longer than an Unlock waits in an outage.
func TestVirtualAPacedUnlockIsFinal(t *testing.T) {
	onKubernetes(t, 200, func(o persistent, _ *pagedStore) {
		m := o.all[0]
		var locks []*distlock.Lock
		for i := range 600 {
			var keys []string
			for _, last := range "abc" {
				keys = append(keys, fmt.Sprintf("order/%0990d%c", i, last))
			}
			l, err := m.Cluster().LockAll(o.Until(time.Minute), keys, distlock.Detached(time.Hour))
			o.Succeeds(err)
			if i%3 == 0 { // about one in each page
				locks = append(locks, l)
			}
		}
		var calls sync.WaitGroup
		began := time.Now()
		for _, l := range locks {
			calls.Go(func() { o.Succeeds(l.Unlock(o.Until(time.Minute))) })
		}
		calls.Wait()
		took := time.Since(began)
		o.crashAndRestart(m)
		for _, l := range locks {
			o.wantFree(m, l.Key())
		}
		const oneWriteOfEach = 10 * time.Minute / 250e6 * 200 * (record.MaxRecord + leaseOverhead)
		o.WantBetween("the last Unlock", took, wire.ReleaseWait, oneWriteOfEach)
	})
}

func TestVirtualTheMetricShowsAFullWitnessBeforeErrLimit(t *testing.T) {
	for _, pages := range []int{0, 3} {
		for _, keySize := range []int{40, 1000} {
			t.Run(fmt.Sprintf("%d pages, keys of %d bytes", pages, keySize), func(t *testing.T) {
				onKubernetes(t, pages, func(o persistent, _ *pagedStore) {
					m := o.all[0]
					var used []float64
					for {
						_, err := m.Cluster().Lock(o.Until(time.Minute), fmt.Sprintf("%0*d", keySize, len(used)), distlock.Detached(time.Hour))
						if errors.Is(err, distlock.ErrLimit) {
							break
						}
						o.Succeeds(err)
						used = append(used, o.metric(m, "distlock_cluster_pages_used_ratio"))
					}
					if half, last := used[(len(used)-1)/2], used[len(used)-1]; half < 0.45 || half > 0.55 || last != 1 {
						o.Errorf("the metric is %.2f halfway and %.2f after the last lock, want 0.5 and 1", half, last)
					}
				})
			})
		}
	}
}
