package simulation_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

// wantExpiresIn checks the ExpiresIn of the only holder of key, in each read of each process.
func (w *world) wantExpiresIn(key string, least, most time.Duration) {
	w.t.Helper()
	ctx := w.until(time.Minute)
	for _, m := range w.running() {
		holders, err := m.cluster().Holders(ctx, key)
		w.succeeds(err)
		info, err := m.cluster().Inspect(ctx, key)
		w.succeeds(err)
		list, err := m.cluster().Locks(ctx, key)
		w.succeeds(err)
		for _, h := range []distlock.Holder{holders[0], info.Holders[0], list[0].Holders[0]} {
			w.wantBetween("ExpiresIn of "+key, h.ExpiresIn, least, most)
		}
	}
}

func TestVirtualExpiresIn(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3)
		w.startVoters(3)
		all, ctx := w.leaderFirst(), w.until(time.Hour)
		m := all[1]
		for i := range 20 { // Locks then needs a listing for the prefix "ttl"
			m.lockWith(fmt.Sprint("ttl-", i), distlock.Value(make([]byte, 4096)))
		}
		m.lockWith("plain", distlock.Cooldown(time.Hour))
		m.lockWith("ttl", distlock.TTL(time.Minute))
		detached := m.lockWith("detached", distlock.Detached(time.Minute), distlock.Cooldown(time.Hour))
		w.succeeds(m.lockWith("extended", distlock.TTL(time.Second)).Extend(ctx, time.Hour))
		changes, err := m.cluster().WatchHolders(ctx, "detached")
		w.succeeds(err)
		<-changes

		time.Sleep(10 * time.Second)
		w.wantExpiresIn("ttl", 49*time.Second, 50*time.Second)
		w.wantExpiresIn("detached", 49*time.Second, 50*time.Second)
		w.wantExpiresIn("plain", 0, 0)
		w.wantExpiresIn("extended", 0, 0) // only its holder knows the new end

		all[0].crash()
		time.Sleep(10 * time.Second)
		w.wantExpiresIn("ttl", 38*time.Second, 40*time.Second)
		w.wantExpiresIn("detached", 38*time.Second, 43*time.Second) // the election delays its end
		select {
		case holders := <-changes:
			w.errorf("only time has passed, and WatchHolders sends %+v", holders)
		default:
		}

		w.succeeds(detached.Extend(ctx, time.Hour))
		w.wantExpiresIn("detached", time.Hour-time.Second, time.Hour)
		w.succeeds(all[2].cluster().Extend(ctx, detached.Handle(), time.Minute))
		w.wantExpiresIn("detached", time.Minute-time.Second, time.Minute)
		_, err = all[2].cluster().Adopt(ctx, detached.Handle())
		w.succeeds(err)
		w.wantExpiresIn("detached", 0, 0)
	})
}
