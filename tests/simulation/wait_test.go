package simulation_test

import (
	"context"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/fixture"
)

// The option Wait limits the wait for a lock, and not the work under the lock.
func TestVirtualWaitLimitsOnlyTheWait(t *testing.T) {
	const limit = 50 * time.Millisecond
	virtual(t, 1, func(w *world) {
		w.add(3)
		w.start()
		held := w.members[0].lock("k")
		ctx, c, wait := w.until(time.Minute), w.members[1].cluster(), distlock.Wait(limit)

		began := time.Now()
		_, err := c.Lock(ctx, "k", wait)
		fixture.WantError(w.t, "Lock", err, context.DeadlineExceeded)
		_, err = c.LockAll(ctx, []string{"k", "l"}, wait)
		fixture.WantError(w.t, "LockAll", err, context.DeadlineExceeded)
		if took := time.Since(began); took != 2*limit {
			w.errorf("two waits of %v took %v", limit, took)
		}

		w.unlock(held)
		w.succeeds(c.Do(ctx, "k", func(ctx context.Context, _ distlock.Fence) error {
			time.Sleep(2 * limit)
			return context.Cause(ctx)
		}, wait))
		_, err = c.Lock(ctx, "k", distlock.Wait(0))
		fixture.WantError(w.t, "Wait(0)", err, distlock.ErrInvalid)
	})
}
