package simulation_test

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/sim/simnet"
)

// The caller's stream breaks at each write of a Revoke in turn, while the next holder waits.
func TestVirtualRevokeWithLostRepliesSparesTheNextHolder(t *testing.T) {
	virtual(t, 2, func(w *world) {
		w.add(3)
		w.startVoters(3)
		holder := w.leader()
		caller, held := w.others(holder)[0], holder.lock("k")
		for at, disrupted := int64(0), true; disrupted; at++ {
			ctx, next := w.until(20*time.Second), make(chan *distlock.Lock, 1)
			go func() {
				l, _ := holder.cluster().Lock(ctx, "k") // nil fails the test below
				next <- l
			}()
			w.within(5*time.Second, "Inspect shows the waiter", func() bool {
				info, err := caller.cluster().Inspect(ctx, "k")
				return err == nil && len(info.Waiters) == 1
			})
			b := &breaker{ip: caller.ip, at: at, count: 1, disrupt: func(simnet.Write) (int, simnet.Action) { return 0, simnet.Reset }}
			w.net.Tap(b.tap)
			w.succeeds(caller.cluster().Revoke(ctx, "k", held.Fence()))
			if !errors.Is(held.Err(), distlock.ErrForced) {
				w.fatalf("write %d: the lock's error after Revoke is %v", at, held.Err())
			}
			err := caller.cluster().Revoke(ctx, "k", held.Fence())
			if !errors.Is(err, distlock.ErrNotHeld) || errors.Is(err, distlock.ErrHeld) {
				w.fatalf("write %d: the second Revoke returns %v", at, err)
			}
			w.net.Tap(nil)
			disrupted, held = b.writes.Load() > at, <-next
			if held == nil {
				w.fatalf("write %d: the waiter did not get the key", at)
			}
			w.succeeds(caller.cluster().CheckFence(ctx, "k", held.Fence()))
		}
	})
}

// Each Revoke of a dead holder's grant waits until the session expires.
func TestVirtualWaitingRevokesDelayNoOtherRead(t *testing.T) {
	const rtt, revokes = 20 * time.Millisecond, 1000
	virtual(t, 1, func(w *world) {
		held, leader := w.startHolders(), w.leader()
		caller, dead := w.others(leader)[0], w.others(leader)[1]
		w.setRTT([]*member{leader}, []*member{caller}, rtt)
		dead.crash()
		ctx := w.until(time.Minute)
		var calls sync.WaitGroup
		for range revokes {
			calls.Go(func() { w.succeeds(caller.cluster().Revoke(ctx, dead.cfg.Name, held[dead].Fence())) })
		}
		time.Sleep(4 * time.Second)
		began := time.Now()
		w.succeeds(caller.cluster().CheckFence(ctx, caller.cfg.Name, held[caller].Fence()))
		w.wantBetween("CheckFence", time.Since(began), 0, 4*rtt)
		began = time.Now()
		w.succeeds(caller.cluster().Revoke(ctx, leader.cfg.Name, held[leader].Fence()))
		w.wantBetween("Revoke of a living holder", time.Since(began), 0, time.Second)
		calls.Wait()
	})
}
