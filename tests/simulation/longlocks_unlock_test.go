package simulation_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/wire"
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

// Locks that arrive one by one are spread over so many pages that an Unlock in a burst waits longer
// for its page than it would in an outage.
func TestVirtualAnUnlockIsFinalWhileItsPageWaitsForItsTurn(t *testing.T) {
	withSecret(t, 1, func(o persistent, store *pagedStore) {
		m := o.all[0]
		var locks []*distlock.Lock
		for i := range 1500 {
			locks = append(locks, o.lockWithValue(m, fmt.Sprint("order/", i), distlock.Detached(time.Hour)))
			time.Sleep(50 * time.Millisecond)
		}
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
