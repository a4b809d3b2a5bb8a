package simulation_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/testkit/testhook"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// Each round partitions a random holder at a random moment. Its clock runs up to 20% slower or
// faster than the leader's. Its Done closes with ErrSessionLost before the next grant, and that
// grant follows soon.
func TestVirtualDoneClosesBeforeTheNextGrant(t *testing.T) {
	const rounds = 12
	world.Run(t, 6, func(w *world.World) {
		w.Add(3)
		w.StartVoters(3)
		var mu sync.Mutex // guards least
		least := time.Hour
		for range rounds {
			holder := w.Members[w.Rand.IntN(3)]
			rate := 0.81 + 0.39*w.Rand.Float64()
			holder.Clock.SetRate(rate)
			w.Net.SetDelays(time.Duration(w.Rand.Int64N(int64(20*time.Millisecond))), time.Duration(1+w.Rand.Int64N(int64(10*time.Millisecond))))
			time.Sleep(time.Second) // lets renewals happen at the new rate
			l := holder.Lock("k")
			done := l.Done()
			var closed time.Time // readable once recorded is closed
			recorded := make(chan struct{})
			var wg sync.WaitGroup
			wg.Go(func() {
				<-done
				closed = time.Now()
				close(recorded)
			})
			for _, o := range w.Others(holder) {
				wg.Go(func() {
					next := o.Lock("k")
					select {
					case <-done:
						<-recorded
						mu.Lock()
						least = min(least, time.Since(closed))
						mu.Unlock()
					default:
						w.Errorf("%s was granted %q while it was %s's, whose clock has the rate %.2f", o.Config.Name, "k", holder.Config.Name, rate)
					}
					if !errors.Is(l.Err(), distlock.ErrSessionLost) {
						w.Errorf("the holder's lock ended with %v", l.Err())
					}
					w.Unlock(next)
				})
			}
			world.SleepUpTo(w.Rand, 700*time.Millisecond)
			cut := time.Now()
			how := w.Rand.IntN(4)
			switch how {
			case 0:
				w.Net.Isolate(holder.IP)
			case 1:
				w.Net.Freeze(holder.IP)
			default:
				for _, o := range w.Others(holder) {
					if how == 2 {
						w.Net.CutOneWay(holder.IP, o.IP)
					} else {
						w.Net.CutOneWay(o.IP, holder.IP)
					}
				}
			}
			w.Note("%s is cut off (%d), rate %.2f", holder.Config.Name, how, rate)
			wg.Wait()
			if took := time.Since(cut); took > 6*time.Second {
				w.Errorf("the handoff after the partition took %s", took)
			}
			holder.Clock.SetRate(1)
			w.Net.HealAll()
			w.Net.Thaw(holder.IP)
			w.Net.SetDelays(200*time.Microsecond, 0)
			w.Recovers(5 * time.Second)
		}
		w.T.Logf("the next grant came %s after the end of Done, at the least", least)
	})
}

// A partition separates a holder and the leader from all other members. The key is granted again
// only after the holder's Done has closed.
func TestVirtualHolderBesideALeaderThatIsCutOff(t *testing.T) {
	world.Run(t, 10, func(w *world.World) {
		w.Add(3)
		w.StartVoters(3)
		w.Add(2)
		w.Start()
		leader := w.Leader()
		client := w.Members[3]
		l := client.Lock("k")
		done := l.Done()
		world.SleepUpTo(w.Rand, time.Second)
		w.Net.Partition([]string{leader.IP, client.IP})
		var wg sync.WaitGroup
		for _, o := range w.Others(leader) {
			if o == client {
				continue
			}
			wg.Go(func() {
				next := o.Lock("k")
				select {
				case <-done:
				default:
					w.Errorf("granted while the holder's Done is open")
				}
				w.Unlock(next)
			})
		}
		wg.Wait()
		if !errors.Is(l.Err(), distlock.ErrSessionLost) {
			w.Errorf("the lock ended with %v", l.Err())
		}
		w.Net.HealAll()
		w.Recovers(5 * time.Second)
	})
}

// A waiting Lock outlives its session. A new session queues the request again, behind the other
// waiters.
func TestVirtualWaitingLockOutlivesItsSession(t *testing.T) {
	world.Run(t, 8, func(w *world.World) {
		w.Add(3)
		w.StartVoters(3)
		holder := w.Leader()
		unlucky, other := w.Others(holder)[0], w.Others(holder)[1]
		l := holder.Lock("k")
		type grant struct {
			m *world.Member
			l *distlock.Lock
		}
		grants := make(chan grant, 2)
		var wg sync.WaitGroup
		wait := func(m *world.Member) {
			wg.Go(func() { grants <- grant{m, m.Lock("k")} })
			w.Within(time.Second, "it is listed", func() bool {
				infos, err := holder.Cluster().Locks(w.Until(time.Second), "k")
				if err != nil {
					return false
				}
				for _, waiter := range infos[0].Waiters {
					if waiter.Member == m.Config.Name {
						return true
					}
				}
				return false
			})
		}
		wait(unlucky)
		world.SleepUpTo(w.Rand, time.Second)
		w.Net.Isolate(unlucky.IP)
		time.Sleep(2500*time.Millisecond + time.Duration(w.Rand.Int64N(int64(time.Second))))
		wait(other)
		w.Net.HealAll()
		w.Within(5*time.Second, "a session again", func() bool { return unlucky.Cluster().Status().Ready })
		time.Sleep(100 * time.Millisecond)
		if testhook.Inspect(unlucky.Cluster()).Sessions.Metrics().SessionsLost != 1 {
			w.Fatalf("%d sessions were lost", testhook.Inspect(unlucky.Cluster()).Sessions.Metrics().SessionsLost)
		}
		w.Unlock(l)
		for _, want := range []*world.Member{other, unlucky} {
			got := <-grants
			if got.m != want {
				w.Errorf("granted to %s, it was %s's turn", got.m.Config.Name, want.Config.Name)
			}
			w.Unlock(got.l)
		}
		wg.Wait()
		w.Recovers(5 * time.Second)
	})
}

// A process resumes from a pause after its deadline. Its first check shows that the lock is lost,
// even if its sockets still hold a renewal reply, a grant or a ForceUnlock.
func TestFeaturePausedHolder(t *testing.T) {
	world.Run(t, 10, func(w *world.World) {
		w.Add(3)
		w.StartVoters(3)
		w.Add(1)
		w.Start()
		holder := w.Members[w.Rand.IntN(4)]
		other := w.Others(holder)[w.Rand.IntN(3)]
		l := holder.Lock("k")
		blocker := other.Lock("waited")
		var wg sync.WaitGroup
		wg.Go(func() { // its grant comes while the process is paused
			ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
			defer cancel()
			got, err := holder.Cluster().Lock(ctx, "waited")
			if err != nil {
				w.Errorf("the lock that was waited for: %v", err)
				return
			}
			if err := got.Err(); err != nil {
				w.Errorf("a lock that was lost (%v) was returned", err)
			}
			if err := other.Cluster().CheckFence(ctx, "waited", got.Fence()); err != nil {
				w.Errorf("the lock that was returned: %v", err)
			}
			w.Unlock(got)
		})
		world.SleepUpTo(w.Rand, time.Second)
		holder.Pause()
		paused := time.Now()
		world.SleepUpTo(w.Rand, 500*time.Millisecond)
		w.Unlock(blocker)
		next := other.Lock("k")
		if took := time.Since(paused); took < 1200*time.Millisecond || took > 6*time.Second {
			w.Errorf("the key of a paused process was granted again after %s", took)
		}
		world.SleepUpTo(w.Rand, 2*time.Second)
		holder.Thaw()
		if err := l.Err(); !errors.Is(err, distlock.ErrSessionLost) {
			w.Errorf("the lock's error after the pause: %v", err)
		}
		select {
		case <-l.Done():
		default:
			w.Errorf("Done is open")
		}
		if err := l.Unlock(w.Until(10 * time.Second)); !errors.Is(err, distlock.ErrNotHeld) || !errors.Is(err, distlock.ErrSessionLost) {
			w.Errorf("unlock: %v", err)
		}
		wg.Wait()
		if next.Err() != nil {
			w.Errorf("the lock of the running process: %v", next.Err())
		}
		if err := other.Cluster().CheckFence(w.Until(10*time.Second), "k", next.Fence()); err != nil {
			w.Errorf("the lock of the running process: %v", err)
		}
		w.Unlock(next)
		w.Recovers(5 * time.Second)
	})
}

// All members make thousands of Lock calls whose context ends at about the time of the grant. The
// callers unlock each returned lock. The failed calls must leave nothing behind.
func TestVirtualCancelAgainstGrant(t *testing.T) {
	const each = 150
	world.Run(t, 4, func(w *world.World) {
		w.Add(3)
		w.StartVoters(3)
		w.Add(1)
		w.Start()
		w.Net.SetDelays(200*time.Microsecond, 300*time.Microsecond)
		l := &world.Load{World: w, Workers: 3, Keys: 2, Hold: 300 * time.Microsecond, Stop: make(chan struct{})}
		var wg sync.WaitGroup
		for _, m := range w.Members {
			for k := range l.Workers {
				rng := w.RandFor(m.Index, k)
				wg.Go(func() {
					for range each {
						ctx, cancel := context.WithTimeout(context.Background(), time.Duration(rng.Int64N(int64(6*time.Millisecond))))
						l.Lock(ctx, m, m.Cluster(), []string{"a", "b"}[rng.IntN(2)], rng.IntN(5) == 0, rng)
						cancel()
					}
				})
			}
		}
		wg.Wait()
		w.Recovers(5 * time.Second)
		w.History.Check()
		w.T.Logf("%d of %d were granted in time", w.History.Count(), 4*l.Workers*each)
	})
}

// A process is partitioned from the cluster shortly before or after it unlocks a lock that is
// detached for a day. Unlock returns when its context ends, and the key is free soon after the
// network has healed.
func TestVirtualUnlockOfDetachedWithoutLeader(t *testing.T) {
	world.Run(t, 8, func(w *world.World) {
		w.Add(3, world.AcceptsLongLocks)
		w.StartVoters(3)
		w.Add(1)
		w.Start()
		taker := w.Members[w.Rand.IntN(4)]
		l, err := taker.Cluster().Lock(w.Until(20*time.Second), "k", distlock.Detached(24*time.Hour), distlock.Cooldown(24*time.Hour))
		if err != nil {
			w.Fatalf("lock: %v", err)
		}
		limit := time.Duration(1 + w.Rand.Int64N(int64(3*time.Second)))
		unlock := func() {
			began := time.Now()
			err := l.Unlock(w.Until(limit))
			if took := time.Since(began); took > limit {
				w.Errorf("Unlock took %s, its context %s: %v", took, limit, err)
			}
			w.Note("unlock: %v", err)
		}
		var unlocked sync.WaitGroup
		if w.Rand.IntN(2) == 0 {
			unlocked.Go(unlock)
			time.Sleep(time.Duration(w.Rand.Int64N(int64(2 * time.Millisecond))))
			w.Net.Isolate(taker.IP)
		} else {
			w.Net.Isolate(taker.IP)
			world.SleepUpTo(w.Rand, 3*time.Second) // perhaps until the session is lost
			unlock()
		}
		unlocked.Wait()
		world.SleepUpTo(w.Rand, 4*time.Second)
		w.Net.HealAll()
		healed := time.Now()
		next := w.Others(taker)[0].Lock("k")
		if took := time.Since(healed); took > 5*time.Second {
			w.Errorf("the key was free %s after the network had healed", took)
		}
		w.Unlock(next)
		w.Recovers(5 * time.Second)
	})
}

// A process dies while it waits for a detached lock. The key is free when its session has expired.
func TestVirtualWaiterForDetachedDies(t *testing.T) {
	world.Run(t, 10, func(w *world.World) {
		w.Add(3, world.AcceptsLongLocks)
		w.StartVoters(3)
		w.Add(1)
		w.Start()
		waiter := w.Members[w.Rand.IntN(4)]
		others := w.Others(waiter)
		held := others[0].Lock("k")
		var ended sync.WaitGroup
		c := waiter.Cluster()
		ended.Go(func() {
			if l, err := c.Lock(w.Until(time.Minute), "k", distlock.Detached(24*time.Hour)); err == nil {
				w.Errorf("the dead process was granted fence %d", l.Fence())
			}
		})
		w.Within(5*time.Second, "it waits", func() bool {
			infos, err := others[0].Cluster().Locks(w.Until(time.Second), "k")
			return err == nil && len(infos) == 1 && len(infos[0].Waiters) == 1
		})
		waiter.Crash()
		ended.Wait()
		died := time.Now()
		world.SleepUpTo(w.Rand, 3*time.Second) // perhaps until its session has expired
		w.Unlock(held)
		next := others[1].Lock("k")
		if took := time.Since(died); took > 8*time.Second {
			w.Errorf("the key was free %s after the process had died", took)
		}
		w.Unlock(next)
		w.Recovers(5 * time.Second)
	})
}
