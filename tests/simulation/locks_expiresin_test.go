package simulation_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// wantExpiresIn checks the ExpiresIn of the only holder of key, in each read of each process.
func wantExpiresIn(w *world.World, key string, least, most time.Duration) {
	w.T.Helper()
	ctx := w.Until(time.Minute)
	for _, m := range w.Running() {
		holders, err := m.Cluster().Holders(ctx, key)
		w.Succeeds(err)
		info, err := m.Cluster().Inspect(ctx, key)
		w.Succeeds(err)
		list, err := m.Cluster().Locks(ctx, key)
		w.Succeeds(err)
		for _, h := range []distlock.Holder{holders[0], info.Holders[0], list[0].Holders[0]} {
			w.WantBetween("ExpiresIn of "+key, h.ExpiresIn, least, most)
		}
	}
}

func TestVirtualExpiresIn(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		w.Add(3, world.AcceptsLongLocks)
		w.StartVoters(3)
		all, ctx := w.LeaderFirst(), w.Until(time.Hour)
		m := all[1]
		for i := range 20 { // Locks then needs a listing for the prefix "ttl"
			lockWith(m, fmt.Sprint("ttl-", i), distlock.Value(make([]byte, 4096)))
		}
		lockWith(m, "plain", distlock.Cooldown(time.Hour))
		lockWith(m, "ttl", distlock.TTL(time.Minute))
		detached := lockWith(m, "detached", distlock.Detached(time.Minute), distlock.Cooldown(time.Hour))
		w.Succeeds(lockWith(m, "extended", distlock.TTL(time.Second)).Extend(ctx, time.Hour))
		changes, err := m.Cluster().WatchHolders(ctx, "detached")
		w.Succeeds(err)
		<-changes

		time.Sleep(10 * time.Second)
		wantExpiresIn(w, "ttl", 49*time.Second, 50*time.Second)
		wantExpiresIn(w, "detached", 49*time.Second, 50*time.Second)
		wantExpiresIn(w, "plain", 0, 0)
		wantExpiresIn(w, "extended", 0, 0) // only its holder knows the new end

		all[0].Crash()
		time.Sleep(10 * time.Second)
		wantExpiresIn(w, "ttl", 38*time.Second, 40*time.Second)
		wantExpiresIn(w, "detached", 38*time.Second, 43*time.Second) // the election delays its end
		select {
		case holders := <-changes:
			w.Errorf("only time has passed, and WatchHolders sends %+v", holders)
		default:
		}

		w.Succeeds(detached.Extend(ctx, time.Hour))
		wantExpiresIn(w, "detached", time.Hour-time.Second, time.Hour)
		w.Succeeds(all[2].Cluster().Extend(ctx, detached.Handle(), time.Minute))
		wantExpiresIn(w, "detached", time.Minute-time.Second, time.Minute)
		_, err = all[2].Cluster().Adopt(ctx, detached.Handle())
		w.Succeeds(err)
		wantExpiresIn(w, "detached", 0, 0)
	})
}
