package simulation_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// These tests continue longlocks_guest_test.go with many unlocks at once.

// A process asks the leader about a limited number of unlocks at a time, so most of these queue.
func TestVirtualAPacedUnlockIsFinalInABurst(t *testing.T) {
	onKubernetes(t, 200, func(o persistent, _ *pagedStore) {
		m := o.all[0]
		var locks []*distlock.Lock
		for i := range 1500 {
			if l := o.lock(m, fmt.Sprintf("order/%01000d", i), distlock.Detached(time.Hour)); i%3 == 0 {
				locks = append(locks, l)
			}
		}
		var calls sync.WaitGroup
		defer calls.Wait()
		unlocked := make(chan string, len(locks))
		for _, l := range locks {
			calls.Go(func() {
				if l.Unlock(o.Until(time.Minute)) == nil {
					unlocked <- l.Key()
				}
			})
		}
		time.Sleep(wire.ReleaseWait + witnessCall)
		returned := len(unlocked)
		o.crashAndRestart(m)
		for range returned {
			o.wantFree(m, <-unlocked)
		}
	})
}

// spreadOverManyPages acquires large locks one by one, so that each page gets only a few. One call
// for each page then takes longer than an Unlock waits in an outage.
func (o persistent) spreadOverManyPages(m *world.Member) (locks []*distlock.Lock) {
	for i := range 1500 {
		locks = append(locks, o.lockWithValue(m, fmt.Sprint("order/", i), distlock.Detached(time.Hour)))
		time.Sleep(50 * time.Millisecond)
	}
	return locks
}

func TestVirtualAnUnlockIsFinalWhileItsPageWaitsForItsTurn(t *testing.T) {
	withSecret(t, 1, func(o persistent, store *pagedStore) {
		m := o.all[0]
		locks := o.spreadOverManyPages(m)
		store.callTime.Store(int64(2 * witnessCall))
		var calls sync.WaitGroup
		for _, l := range locks {
			calls.Go(func() { o.Succeeds(l.Unlock(o.Until(time.Minute))) })
		}
		calls.Wait()
		o.restartGracefully(m)
		o.wantExactly(m, nil)
	})
}

func TestVirtualAnUnlockIsFinalWhileANewLeaderReadsThePages(t *testing.T) {
	withSecret(t, 3, func(o persistent, store *pagedStore) {
		locks := o.spreadOverManyPages(o.all[2])
		store.callTime.Store(int64(2 * witnessCall))
		o.changeLeader()
		last := locks[len(locks)-1]
		o.Unlock(last)
		o.crashAndRestart(o.all...)
		o.wantFree(o.all[0], last.Key())
	})
}

func TestVirtualQueuedUnlocksDoNotWaitOutASilentWitness(t *testing.T) {
	withPages(t, 1, func(o persistent, store *pagedStore) {
		locks := o.lockMany(o.all[0], 3*wire.MaxRecordWaits, time.Hour)
		store.callTime.Store(int64(time.Hour))
		var calls sync.WaitGroup
		began := time.Now()
		for _, l := range locks {
			calls.Go(func() { o.Succeeds(l.Unlock(o.Until(time.Minute))) })
		}
		calls.Wait()
		o.WantBetween("the last Unlock", time.Since(began), wire.ReleaseWait, wire.ReleaseWait+witnessCall)
		store.callTime.Store(0)
	})
}
