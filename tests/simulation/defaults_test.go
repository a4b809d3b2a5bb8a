package simulation_test

import (
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

func asyncByDefault(m *member) { m.cfg.Defaults = []distlock.LockOption{distlock.AsyncUnlock()} }

// A process exits right after Unlock. A default AsyncUnlock must not leave the key locked for long.
func TestVirtualExitAfterUnlockFreesALastingLock(t *testing.T) {
	t.Parallel()
	for name, option := range map[string]distlock.LockOption{
		"Cooldown": distlock.Cooldown(time.Hour),
		"Detached": distlock.Detached(time.Hour),
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 1, func(w *world) {
				w.add(3, asyncByDefault)
				w.startVoters(3)
				all := w.leaderFirst()
				w.net.SetDelays(5*time.Millisecond, 0)
				w.unlock(all[1].lockWith("key", option))
				all[1].unplug()
				_, err := all[0].cluster().TryLock(w.until(time.Minute), "key")
				w.succeeds(err)
			})
		})
	}
}

// One client sends its requests to the processes in turn. No try overtakes the release before it.
func TestVirtualTriesInTurnMeetNoConflict(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3, asyncByDefault)
		w.startVoters(3)
		w.net.SetDelays(5*time.Millisecond, 0)
		ctx := w.until(time.Minute)
		for i := range 4 {
			l, err := w.members[i%3].cluster().TryLock(ctx, "cart")
			w.succeeds(err)
			w.unlock(l)
		}
		for i := range 4 {
			l, err := w.members[i%3].cluster().TryLockAll(ctx, []string{"cart", "stock"})
			w.succeeds(err)
			w.unlock(l)
		}
	})
}
