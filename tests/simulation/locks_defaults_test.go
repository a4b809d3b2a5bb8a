package simulation_test

import (
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/world"
)

func asyncByDefault(m *world.Member) {
	m.Config.Defaults = []distlock.LockOption{distlock.AsyncUnlock()}
}

// A process exits right after Unlock. A default AsyncUnlock must not leave the key locked for long.
func TestVirtualExitAfterUnlockFreesAPersistentLock(t *testing.T) {
	t.Parallel()
	for name, option := range map[string]distlock.LockOption{
		"Cooldown": distlock.Cooldown(time.Hour),
		"Detached": distlock.Detached(time.Hour),
	} {
		t.Run(name, func(t *testing.T) {
			world.Run(t, 1, func(w *world.World) {
				w.Add(3, world.AcceptsLongLocks, asyncByDefault)
				w.StartVoters(3)
				all := w.LeaderFirst()
				w.Net.SetDelays(5*time.Millisecond, 0)
				w.Unlock(lockWith(all[1], "key", option))
				all[1].Unplug()
				_, err := all[0].Cluster().TryLock(w.Until(time.Minute), "key")
				w.Succeeds(err)
			})
		})
	}
}

// One client sends its requests to the processes in turn. No try overtakes the release before it.
func TestVirtualTriesInTurnMeetNoConflict(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		w.Add(3, asyncByDefault)
		w.StartVoters(3)
		w.Net.SetDelays(5*time.Millisecond, 0)
		ctx := w.Until(time.Minute)
		for i := range 4 {
			l, err := w.Members[i%3].Cluster().TryLock(ctx, "cart")
			w.Succeeds(err)
			w.Unlock(l)
		}
		for i := range 4 {
			l, err := w.Members[i%3].Cluster().TryLockAll(ctx, []string{"cart", "stock"})
			w.Succeeds(err)
			w.Unlock(l)
		}
	})
}
