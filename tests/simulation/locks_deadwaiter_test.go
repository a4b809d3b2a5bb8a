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
	"github.com/godistlock/distlock/tests/simulation/world"
)

// awaitWaiters waits until n requests are in the queue of key, as m sees it.
func awaitWaiters(m *world.Member, key string, n int) {
	m.World.T.Helper()
	m.World.Within(5*time.Second, "the requests wait", func() bool {
		infos, err := m.Cluster().Locks(m.World.Until(time.Second), key)
		return err == nil && len(infos) == 1 && len(infos[0].Waiters) == n
	})
}

// resetWrites resets each stream that m writes to, until the next Tap.
func resetWrites(m *world.Member) {
	m.World.Net.Tap(func(write simnet.Write) (int, simnet.Action) {
		if write.From == m.IP {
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
			world.Run(t, 10, func(w *world.World) {
				w.Add(3, world.AcceptsLongLocks, func(m *world.Member) { m.Config.SessionTTL = 10 * time.Second })
				w.StartVoters(3)
				dead := w.LeaderFirst()[index]
				others, c, ctx := w.Others(dead), dead.Cluster(), w.Until(time.Minute)
				held, own := others[0].Lock("k"), dead.Lock("own")
				var waiters sync.WaitGroup
				for range 50 {
					waiters.Go(func() { _, _ = c.Lock(ctx, "k", distlock.Cooldown(time.Hour)) })
					waiters.Go(func() { _, _ = c.Lock(ctx, "k", distlock.Shared()) })
					waiters.Go(func() { _, _ = c.LockAll(ctx, []string{"a", "k"}, distlock.Detached(time.Hour)) })
				}
				awaitWaiters(others[0], "k", 150)
				w.Net.SetDelays(2*time.Millisecond, 0)
				dead.Crash()
				waiters.Wait()
				world.SleepUpTo(w.Rand, 100*time.Millisecond)
				began := time.Now()
				w.Unlock(held)
				others[1].Lock("k")
				w.WantBetween("the next grant", time.Since(began), 0, 500*time.Millisecond)
				if err := others[1].Cluster().CheckFence(ctx, "own", own.Fence()); err != nil {
					w.Errorf("the lock that the dead process had has ended early: %v", err)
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
			world.Run(t, 10, func(w *world.World) {
				w.Add(3, func(m *world.Member) { m.Config.SessionTTL = 10 * time.Second })
				w.StartVoters(3)
				all := w.LeaderFirst()
				w.Add(1, func(m *world.Member) { m.Config.NoVote, m.Config.SessionTTL = true, 10*time.Second })
				w.Start()
				away, held := w.Members[3], all[1].Lock("k")
				order := make(chan *world.Member, 2)
				for i, m := range []*world.Member{away, all[2]} {
					ctx := w.Until(8 * time.Second)
					go func() { // ends with ctx
						if err := m.Cluster().Do(ctx, "k", func(context.Context, distlock.Fence) error { order <- m; return nil }); err != nil {
							w.Errorf("%s: Do() = %v, want nil", m.Config.Name, err)
							order <- nil
						}
					}()
					awaitWaiters(all[1], "k", i+1)
				}
				resetWrites(away)
				if _, err := away.Cluster().TryLock(w.Until(10*time.Millisecond), "breaks the link"); err == nil {
					w.Fatalf("the link still works")
				}
				w.Unlock(held)
				time.Sleep(c.away)
				if c.failover {
					all[0].Crash()
				}
				w.Net.Tap(nil)
				if first, second := <-order, <-order; (second == away) != c.isLate || first == nil || second == nil {
					w.Errorf("the waiter that was away came first: %v", first == away)
				}
				w.Recovers(15 * time.Second)
			})
		})
	}
}

// The processes around a hot key lose their connections in turn, and the leader changes. Grants are
// taken back, and the history has no two holders.
func TestVirtualWaitersComeAndGo(t *testing.T) {
	world.Run(t, 20, func(w *world.World) {
		var returned atomic.Bool // a process has resent a request that the leader had ended
		w.Add(4, world.WhenApplied(func(_ *world.Member, r *raftfsm.Result) {
			if len(r.Ignored) > 0 {
				returned.Store(true)
			}
		}))
		w.StartVoters(3)
		w.Net.SetDelays(time.Millisecond, 10*time.Millisecond)
		l := (&world.Load{Workers: 2, Keys: 1, Hold: 50 * time.Millisecond, OnlyLocks: true}).Begin(w)
		for round := 0; round < 8 || !returned.Load(); round++ {
			if round == 100 {
				w.Errorf("no grant was taken back")
				break
			}
			resetWrites(w.Members[w.Rand.IntN(len(w.Members))])
			world.SleepUpTo(w.Rand, time.Second)
			w.Net.Tap(nil)
			world.SleepUpTo(w.Rand, 500*time.Millisecond)
		}
		l.End()
		w.Recovers(world.RecoverWithin)
		w.History.Check()
	})
}

// Clients learn of a frozen leader's successor later than the voters. That costs them no place.
func TestVirtualWaitersKeepTheirPlacesThroughAFailover(t *testing.T) {
	world.Run(t, 10, func(w *world.World) {
		w.Add(3, world.DefaultSessionTTL)
		w.StartVoters(3)
		all := w.LeaderFirst()
		w.Add(2, world.DefaultSessionTTL, func(m *world.Member) { m.Config.NoVote = true })
		w.Start()
		held, line := all[1].Lock("k"), []*world.Member{w.Members[3], w.Members[4], all[2]}
		order := make(chan int, len(line))
		for i, m := range line {
			ctx := w.Until(20 * time.Second)
			go func() { // ends with ctx
				if err := m.Cluster().Do(ctx, "k", func(context.Context, distlock.Fence) error { order <- i; return nil }); err != nil {
					w.Errorf("%s: Do() = %v, want nil", m.Config.Name, err)
					order <- i
				}
			}()
			awaitWaiters(all[1], "k", i+1)
		}
		w.SetRTT(line[:2], all, 80*time.Millisecond)
		world.SleepUpTo(w.Rand, 2*time.Second)
		w.Net.Freeze(all[0].IP)
		w.Unlock(held)
		for want := range line {
			if got := <-order; got != want {
				w.Errorf("waiter %d got the key in place %d", got, want)
			}
		}
		time.Sleep(time.Second) // the last Do returns
	})
}
