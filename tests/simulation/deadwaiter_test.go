package simulation_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/sim/simnet"
)

// awaitWaiters waits until n requests are in the queue of key, as m sees it.
func (m *member) awaitWaiters(key string, n int) {
	m.w.t.Helper()
	m.w.within(5*time.Second, "the requests wait", func() bool {
		infos, err := m.cluster().Locks(m.w.until(time.Second), key)
		return err == nil && len(infos) == 1 && len(infos[0].Waiters) == n
	})
}

// A process dies while its callers wait for a key, with all kinds of locks. The key does not stand
// still, and no cooldown runs.
func TestVirtualDeadWaiterDoesNotStopTheKey(t *testing.T) {
	t.Parallel()
	for role, index := range map[string]int{"leader": 0, "follower": 1} {
		t.Run(role, func(t *testing.T) {
			virtual(t, 10, func(w *world) {
				w.add(3, skipFirstGrace, func(m *member) { m.cfg.SessionTTL = 10 * time.Second })
				w.startVoters(3)
				dead := w.leaderFirst()[index]
				others, c, ctx := w.others(dead), dead.cluster(), w.until(time.Minute)
				held, own := others[0].lock("k"), dead.lock("own")
				var waiters sync.WaitGroup
				for range 50 {
					waiters.Go(func() { _, _ = c.Lock(ctx, "k", distlock.Cooldown(time.Hour)) })
					waiters.Go(func() { _, _ = c.Lock(ctx, "k", distlock.Shared()) })
					waiters.Go(func() { _, _ = c.LockAll(ctx, []string{"a", "k"}, distlock.Detached(time.Hour)) })
				}
				others[0].awaitWaiters("k", 150)
				w.net.SetDelays(2*time.Millisecond, 0)
				dead.crash()
				waiters.Wait()
				sleepUpTo(w.rng, 100*time.Millisecond)
				began := time.Now()
				w.unlock(held)
				others[1].lock("k")
				w.wantBetween("the next grant", time.Since(began), 0, 500*time.Millisecond)
				if err := others[1].cluster().CheckFence(ctx, "own", own.Fence()); err != nil {
					w.errorf("the lock that the dead process had has ended early: %v", err)
				}
			})
		})
	}
}

// A waiter loses its connection, and its turn comes meanwhile. After a short time it keeps its
// place. After a long time it gets the key behind the next waiter, also from another leader.
func TestVirtualWaiterReturns(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		away             time.Duration
		failover, isLate bool
	}{
		"soon": {}, "late": {away: time.Second, isLate: true}, "late, to another leader": {time.Second, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 10, func(w *world) {
				w.add(3, skipFirstGrace, func(m *member) { m.cfg.SessionTTL = 10 * time.Second })
				w.startVoters(3)
				all := w.leaderFirst()
				w.add(1, func(m *member) { m.cfg.NoVote, m.cfg.SessionTTL = true, 10*time.Second })
				w.start()
				away, held := w.members[3], all[1].lock("k")
				order := make(chan *member, 2)
				for i, m := range []*member{away, all[2]} {
					ctx := w.until(8 * time.Second)
					go func() { // ends with ctx
						if err := m.cluster().Do(ctx, "k", func(context.Context, distlock.Fence) error { order <- m; return nil }); err != nil {
							w.errorf("%s: %v", m.cfg.Name, err)
							order <- nil
						}
					}()
					all[1].awaitWaiters("k", i+1)
				}
				w.net.Tap(func(write simnet.Write) (int, simnet.Fate) {
					if write.From == away.ip {
						return 0, simnet.Reset
					}
					return 0, simnet.Deliver
				})
				if _, err := away.cluster().TryLock(w.until(10*time.Millisecond), "breaks the link"); err == nil {
					w.fatalf("the link still works")
				}
				w.unlock(held)
				time.Sleep(c.away)
				if c.failover {
					all[0].crash()
				}
				w.net.Tap(nil)
				if first, second := <-order, <-order; (second == away) != c.isLate || first == nil || second == nil {
					w.errorf("the waiter that was away came first: %v", first == away)
				}
				w.recovers(15 * time.Second)
			})
		})
	}
}
