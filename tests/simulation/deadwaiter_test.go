package simulation_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/raftfsm"
)

// awaitWaiters waits until n requests are in the queue of key, as m sees it.
func (m *member) awaitWaiters(key string, n int) {
	m.w.t.Helper()
	m.w.within(5*time.Second, "the requests wait", func() bool {
		infos, err := m.cluster().Locks(m.w.until(time.Second), key)
		return err == nil && len(infos) == 1 && len(infos[0].Waiters) == n
	})
}

// resetWrites resets each stream that m writes to, until the next Tap.
func (m *member) resetWrites() {
	m.w.net.Tap(func(write simnet.Write) (int, simnet.Action) {
		if write.From == m.ip {
			return 0, simnet.Reset
		}
		return 0, simnet.Deliver
	})
}

// A process dies while its callers wait for a key, with all kinds of locks. The key does not stand
// still, and no cooldown runs.
func TestVirtualDeadWaiterDoesNotStopTheKey(t *testing.T) {
	t.Parallel()
	for role, index := range map[string]int{"leader": 0, "follower": 1} {
		t.Run(role, func(t *testing.T) {
			virtual(t, 10, func(w *world) {
				w.add(3, func(m *member) { m.cfg.SessionTTL = 10 * time.Second })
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
				w.add(3, func(m *member) { m.cfg.SessionTTL = 10 * time.Second })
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
							w.errorf("%s: Do() = %v, want nil", m.cfg.Name, err)
							order <- nil
						}
					}()
					all[1].awaitWaiters("k", i+1)
				}
				away.resetWrites()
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

// The processes around a hot key lose their connections in turn, and the leader changes. Grants are
// taken back, and the history has no two holders.
func TestVirtualWaitersComeAndGo(t *testing.T) {
	virtual(t, 20, func(w *world) {
		var returned atomic.Bool // a process has resent a request that the leader had ended
		w.add(4, whenApplied(func(_ *member, r *raftfsm.Result) {
			if len(r.Ignored) > 0 {
				returned.Store(true)
			}
		}))
		w.startVoters(3)
		w.net.SetDelays(time.Millisecond, 10*time.Millisecond)
		l := (&load{workers: 2, keys: 1, hold: 50 * time.Millisecond, onlyLocks: true}).begin(w)
		for round := 0; round < 8 || !returned.Load(); round++ {
			if round == 100 {
				w.errorf("no grant was taken back")
				break
			}
			w.members[w.rng.IntN(len(w.members))].resetWrites()
			sleepUpTo(w.rng, time.Second)
			w.net.Tap(nil)
			sleepUpTo(w.rng, 500*time.Millisecond)
		}
		l.end()
		w.recovers(recoverWithin)
		w.history.check()
	})
}

// Clients learn of a frozen leader's successor later than the voters. That costs them no place.
func TestVirtualWaitersKeepTheirPlacesThroughAFailover(t *testing.T) {
	virtual(t, 10, func(w *world) {
		w.add(3, defaultSessionTTL)
		w.startVoters(3)
		all := w.leaderFirst()
		w.add(2, defaultSessionTTL, func(m *member) { m.cfg.NoVote = true })
		w.start()
		held, line := all[1].lock("k"), []*member{w.members[3], w.members[4], all[2]}
		order := make(chan int, len(line))
		for i, m := range line {
			ctx := w.until(20 * time.Second)
			go func() { // ends with ctx
				if err := m.cluster().Do(ctx, "k", func(context.Context, distlock.Fence) error { order <- i; return nil }); err != nil {
					w.errorf("%s: Do() = %v, want nil", m.cfg.Name, err)
					order <- i
				}
			}()
			all[1].awaitWaiters("k", i+1)
		}
		w.setRTT(line[:2], all, 80*time.Millisecond)
		sleepUpTo(w.rng, 2*time.Second)
		w.net.Freeze(all[0].ip)
		w.unlock(held)
		for want := range line {
			if got := <-order; got != want {
				w.errorf("waiter %d got the key in place %d", got, want)
			}
		}
		time.Sleep(time.Second) // the last Do returns
	})
}
