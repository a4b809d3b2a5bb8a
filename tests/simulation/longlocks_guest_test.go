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
	}{"it stalls": {5, 4 * time.Second}, "pages keep the connection busy": {100, 0}} {
		t.Run(name, func(t *testing.T) {
			store := &fullDatabase{Table: world.NewTable()}
			withPersistent(t, 1, store, func(o persistent) {
				load, held := o.newChurn(o.all[0], 100), o.lock(o.all[0], "ordinary")
				store.isFull.Store(true)
				for i := range 4 {
					time.AfterFunc(time.Duration(i)*7300*time.Millisecond, func() { store.stalledUntil.Store(time.Now().Add(c.stall).UnixNano()) })
				}
				load.run(c.perSecond, 35*time.Second)
				if err := held.Err(); err != nil {
					o.Errorf("no fault explains a lost lock: %v", err)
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
