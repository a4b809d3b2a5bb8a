package simulation_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/testkit/replay"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// With AsyncUnlock, a pair of Lock and Unlock takes the time of one commit. Each later call of the
// process sees the release.
func TestVirtualAsyncUnlockSavesACommit(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		w.Add(3)
		w.StartVoters(3)
		all := w.LeaderFirst()
		m, ctx := all[1], w.Until(time.Minute)
		w.Net.SetDelays(5*time.Millisecond, 0)
		replay.StopInterrupting() // the release and the next request then leave in one message
		pairs := func(opts ...distlock.LockOption) time.Duration {
			began := time.Now()
			for range 20 {
				l, err := m.Cluster().TryLock(ctx, "key", opts...)
				if err != nil {
					w.Fatalf("TryLock after an Unlock: %v", err)
				}
				w.Unlock(l)
				if !errors.Is(l.Err(), distlock.ErrUnlocked) {
					w.Errorf("after Unlock the error is %v", l.Err())
				}
			}
			return time.Since(began)
		}
		if plain, async := pairs(), pairs(distlock.AsyncUnlock()); plain < async*19/10 {
			w.Errorf("the pairs take %s, and %s with AsyncUnlock", plain, async)
		}

		// The release waits for the next leader, and so does a read.
		l := lockWith(m, "key", distlock.AsyncUnlock())
		all[0].Crash()
		began := time.Now()
		w.Unlock(l)
		w.WantBetween("Unlock", time.Since(began), 0, 0)
		if err := m.Cluster().CheckFence(ctx, "key", l.Fence()); !errors.Is(err, distlock.ErrStaleFence) {
			w.Errorf("CheckFence after Unlock: %v", err)
		}
	})
}

// A lock that was lost still fails its Unlock, and Leave commits a release: no cooldown runs.
func TestVirtualAsyncUnlockKeepsTheRules(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		w.Add(3, world.AcceptsLongLocks)
		w.StartVoters(3)
		all, ctx := w.LeaderFirst(), w.Until(time.Minute)
		lost := lockWith(all[1], "lost", distlock.AsyncUnlock())
		w.Succeeds(all[0].Cluster().ForceUnlock(ctx, "lost"))
		w.WantFailure("Unlock", lost.Unlock(ctx), "lost", distlock.ErrNotHeld, distlock.ErrForced)

		nothing := func(context.Context, distlock.Fence) error { return nil }
		w.Succeeds(all[1].Cluster().Do(ctx, "key", nothing, distlock.AsyncUnlock(), distlock.Cooldown(time.Hour)))
		w.Succeeds(all[1].Leave(ctx))
		if _, err := all[2].Cluster().TryLock(ctx, "key"); err != nil {
			w.Errorf("after Leave: %v", err)
		}
	})
}
