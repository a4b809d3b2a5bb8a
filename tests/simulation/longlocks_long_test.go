//go:build long

package simulation_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// The reports take longer than the grace period.
func TestLongTheGracePeriodWaitsForASurvivorsReport(t *testing.T) {
	withPersistent(t, 3, nil, func(o persistent) {
		locks := o.lockMany(o.all[2], 20_000, time.Hour)
		for _, m := range o.all[:2] {
			m.Config.SessionTTL = 2 * time.Second
		}
		o.Net.SetDelays(150*time.Millisecond, 0)
		o.crashAndRestart(o.all[:2]...)
		o.wantExactly(o.all[0], locks)
	})
}

func TestLongTheWitnessHoldsAHundredThousandLocks(t *testing.T) {
	withPersistent(t, 1, newPagedStore(), func(o persistent) {
		m := o.all[0]
		m.Config.Name = "checkout-7d9c5b6f84-x2k9q" // each lock is stored with its holder's name
		o.crashAndRestart(m)
		locks := o.lockMany(m, 100_000, 24*time.Hour)
		o.crashAndRestart(m)
		o.wantExactly(m, locks)
	})
}

// Callers lock, extend and unlock while leaders change, and the witness applies writes late or
// loses their replies. Then all processes crash.
func TestLongNoAcknowledgedExpiryIsLost(t *testing.T) {
	world.Run(t, 4, func(w *world.World) {
		store := newPagedStore()
		o := startPersistent(w, 3, store)
		ledger := &expiries{World: w, rng: w.RandFor(0, 0), until: map[string]time.Time{}}
		o.fill(o.all[0])
		store.setFault(ledger.disturb)
		for round := range 2 {
			ctx, stop := context.WithCancel(w.T.Context())
			var callers sync.WaitGroup
			for i := range 6 {
				c := o.all[i%len(o.all)].Cluster()
				callers.Go(func() { ledger.work(ctx, c, fmt.Sprint("order/", round, "/", i, "/")) })
			}
			for range 3 {
				time.Sleep(ledger.upTo(3 * time.Second))
				if m := o.all[ledger.draw(len(o.all))]; ledger.draw(2) == 0 {
					m.Campaign()
				} else { // it still reaches the witness
					w.Net.Isolate(m.IP)
					time.Sleep(ledger.upTo(4 * time.Second))
					w.Net.HealAll()
				}
			}
			time.Sleep(ledger.upTo(2 * time.Second))
			o.crashAndRestart(o.all...)
			stop()
			callers.Wait()
			o.awaitGrants(o.all...)
			ledger.check(o.all[0])
		}
		time.Sleep(lateWrite) // lets the last calls return
	})
}

// lateWrite is the longest delay of a write to a page.
const lateWrite = 5 * time.Second

// expiries tracks until when callers may rely on their locks.
type expiries struct {
	*world.World
	mu    sync.Mutex // guards the fields below
	rng   *rand.Rand
	until map[string]time.Time
}

func (x *expiries) draw(n int) int {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.rng.IntN(n)
}

func (x *expiries) upTo(d time.Duration) time.Duration {
	return time.Duration(x.draw(int(d.Milliseconds()))) * time.Millisecond
}

func (x *expiries) set(key string, until time.Time) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.until[key] = until
}

func (x *expiries) disturb(_ int, isSwap bool) error {
	if isSwap && x.draw(50) == 0 {
		time.Sleep(x.upTo(lateWrite))
	}
	if isSwap && x.draw(50) == 0 {
		return errLostReply
	}
	return nil
}

func (x *expiries) work(ctx context.Context, c *distlock.Cluster, prefix string) {
	var held []*distlock.Lock
	for i := 0; world.SleepWithin(ctx, x.upTo(100*time.Millisecond)); i++ {
		d := time.Duration(1+x.draw(3)) * time.Hour
		until, action := time.Now().Add(d), x.draw(4)
		if action < 2 || len(held) == 0 {
			if l, err := c.Lock(ctx, fmt.Sprint(prefix, i), distlock.Detached(d)); err == nil {
				held = append(held, l)
				x.set(l.Key(), until)
			}
			continue
		}
		// After a failed call, the lock's expiry is unknown for good.
		at := x.draw(len(held))
		l := held[at]
		x.set(l.Key(), time.Time{})
		if action == 2 && c.Extend(ctx, l.Handle(), d) == nil {
			x.set(l.Key(), until)
			continue
		}
		_ = l.Unlock(ctx)
		held = slices.Delete(held, at, at+1)
	}
}

func (x *expiries) check(m *world.Member) {
	all, err := m.Cluster().Locks(x.Until(time.Minute), "order/")
	x.Succeeds(err)
	ends := map[string]time.Time{}
	for _, l := range all {
		ends[l.Key] = time.Now().Add(l.Holders[0].ExpiresIn)
	}
	if len(x.until) == 0 {
		x.Errorf("no caller has acquired a lock")
	}
	for key, until := range x.until {
		if ends[key].Before(until) {
			x.Fatalf("an acknowledged grant is lost: %q expires at %v, want %v", key, ends[key], until)
		}
	}
}
