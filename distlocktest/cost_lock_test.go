//go:build !race

package distlocktest_test

import (
	"testing"
	"testing/synctest"

	"github.com/godistlock/distlock/distlocktest"
)

// A Locker runs the real client and state machine, but not Raft, whose allocations depend on
// timing. Virtual time keeps heartbeats out of the count. The race detector would add to it.
func TestLockAndUnlockAllocateLittle(t *testing.T) {
	const most = 33
	synctest.Test(t, func(t *testing.T) {
		locker, ctx := distlocktest.NewLocker(t), t.Context()
		got := testing.AllocsPerRun(1000, func() {
			lock, err := locker.Lock(ctx, "order-1")
			if err != nil {
				t.Fatal(err)
			}
			if err := lock.Unlock(ctx); err != nil {
				t.Fatal(err)
			}
		})
		if got > most {
			t.Errorf("Lock and Unlock allocate %v times, want at most %d", got, most)
		}
	})
}
