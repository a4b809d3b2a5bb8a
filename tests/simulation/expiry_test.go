package simulation_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/testhook"
)

// Each round partitions a random holder at a random moment. Its clock runs up to 20% slower or
// faster than the leader's. Its Done closes with ErrSessionLost before the next grant, and that
// grant follows soon.
func TestVirtualDoneClosesBeforeTheNextGrant(t *testing.T) {
	const rounds = 12
	virtual(t, 6, func(w *world) {
		w.add(3)
		w.startVoters(3)
		var mu sync.Mutex // guards least
		least := time.Hour
		for range rounds {
			holder := w.members[w.rng.IntN(3)]
			rate := 0.81 + 0.39*w.rng.Float64()
			holder.clock.SetRate(rate)
			w.net.SetDelays(time.Duration(w.rng.Int64N(int64(20*time.Millisecond))), time.Duration(1+w.rng.Int64N(int64(10*time.Millisecond))))
			time.Sleep(time.Second) // lets renewals happen at the new rate
			l := holder.lock("k")
			done := l.Done()
			var closed time.Time // readable once recorded is closed
			recorded := make(chan struct{})
			var wg sync.WaitGroup
			wg.Go(func() {
				<-done
				closed = time.Now()
				close(recorded)
			})
			for _, o := range w.others(holder) {
				wg.Go(func() {
					next := o.lock("k")
					select {
					case <-done:
						<-recorded
						mu.Lock()
						least = min(least, time.Since(closed))
						mu.Unlock()
					default:
						w.errorf("%s was granted %q while it was %s's, whose clock has the rate %.2f", o.cfg.Name, "k", holder.cfg.Name, rate)
					}
					if !errors.Is(l.Err(), distlock.ErrSessionLost) {
						w.errorf("the holder's lock ended with %v", l.Err())
					}
					w.unlock(next)
				})
			}
			sleepUpTo(w.rng, 700*time.Millisecond)
			cut := time.Now()
			how := w.rng.IntN(4)
			switch how {
			case 0:
				w.net.Isolate(holder.ip)
			case 1:
				w.net.Freeze(holder.ip)
			default:
				for _, o := range w.others(holder) {
					if how == 2 {
						w.net.CutOneWay(holder.ip, o.ip)
					} else {
						w.net.CutOneWay(o.ip, holder.ip)
					}
				}
			}
			w.note("%s is cut off (%d), rate %.2f", holder.cfg.Name, how, rate)
			wg.Wait()
			if took := time.Since(cut); took > 6*time.Second {
				w.errorf("the handoff after the partition took %s", took)
			}
			holder.clock.SetRate(1)
			w.net.HealAll()
			w.net.Thaw(holder.ip)
			w.net.SetDelays(200*time.Microsecond, 0)
			w.recovers(5 * time.Second)
		}
		w.t.Logf("the next grant came %s after the end of Done, at the least", least)
	})
}

// A partition separates a holder and the leader from all other members. The key is granted again
// only after the holder's Done has closed.
func TestVirtualHolderBesideALeaderThatIsCutOff(t *testing.T) {
	virtual(t, 10, func(w *world) {
		w.add(3)
		w.startVoters(3)
		w.add(2)
		w.start()
		leader := w.leader()
		client := w.members[3]
		l := client.lock("k")
		done := l.Done()
		sleepUpTo(w.rng, time.Second)
		w.net.Partition([]string{leader.ip, client.ip})
		var wg sync.WaitGroup
		for _, o := range w.others(leader) {
			if o == client {
				continue
			}
			wg.Go(func() {
				next := o.lock("k")
				select {
				case <-done:
				default:
					w.errorf("granted while the holder's Done is open")
				}
				w.unlock(next)
			})
		}
		wg.Wait()
		if !errors.Is(l.Err(), distlock.ErrSessionLost) {
			w.errorf("the lock ended with %v", l.Err())
		}
		w.net.HealAll()
		w.recovers(5 * time.Second)
	})
}

// A waiting Lock outlives its session. A new session queues the request again, behind the other
// waiters.
func TestVirtualWaitingLockOutlivesItsSession(t *testing.T) {
	virtual(t, 8, func(w *world) {
		w.add(3)
		w.startVoters(3)
		holder := w.leader()
		unlucky, other := w.others(holder)[0], w.others(holder)[1]
		l := holder.lock("k")
		type grant struct {
			m *member
			l *distlock.Lock
		}
		grants := make(chan grant, 2)
		var wg sync.WaitGroup
		wait := func(m *member) {
			wg.Go(func() { grants <- grant{m, m.lock("k")} })
			w.within(time.Second, "it is listed", func() bool {
				infos, err := holder.cluster().Locks(w.until(time.Second), "k")
				if err != nil {
					return false
				}
				for _, waiter := range infos[0].Waiters {
					if waiter.Member == m.cfg.Name {
						return true
					}
				}
				return false
			})
		}
		wait(unlucky)
		sleepUpTo(w.rng, time.Second)
		w.net.Isolate(unlucky.ip)
		time.Sleep(2500*time.Millisecond + time.Duration(w.rng.Int64N(int64(time.Second))))
		wait(other)
		w.net.HealAll()
		w.within(5*time.Second, "a session again", func() bool { return unlucky.cluster().Status().Ready })
		time.Sleep(100 * time.Millisecond)
		if testhook.Inspect(unlucky.cluster()).Sessions.Metrics().SessionsLost != 1 {
			w.fatalf("%d sessions were lost", testhook.Inspect(unlucky.cluster()).Sessions.Metrics().SessionsLost)
		}
		w.unlock(l)
		for _, want := range []*member{other, unlucky} {
			got := <-grants
			if got.m != want {
				w.errorf("granted to %s, it was %s's turn", got.m.cfg.Name, want.cfg.Name)
			}
			w.unlock(got.l)
		}
		wg.Wait()
		w.recovers(5 * time.Second)
	})
}

// A process resumes from a pause after its deadline. Its first check shows that the lock is lost,
// even if its sockets still hold a renewal reply, a grant or a ForceUnlock.
func TestFeaturePausedHolder(t *testing.T) {
	virtual(t, 10, func(w *world) {
		w.add(3)
		w.startVoters(3)
		w.add(1)
		w.start()
		holder := w.members[w.rng.IntN(4)]
		other := w.others(holder)[w.rng.IntN(3)]
		l := holder.lock("k")
		blocker := other.lock("waited")
		var wg sync.WaitGroup
		wg.Go(func() { // its grant comes while the process is paused
			ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
			defer cancel()
			got, err := holder.cluster().Lock(ctx, "waited")
			if err != nil {
				w.errorf("the lock that was waited for: %v", err)
				return
			}
			if err := got.Err(); err != nil {
				w.errorf("a lock that was lost (%v) was returned", err)
			}
			if err := other.cluster().CheckFence(ctx, "waited", got.Fence()); err != nil {
				w.errorf("the lock that was returned: %v", err)
			}
			w.unlock(got)
		})
		sleepUpTo(w.rng, time.Second)
		holder.pause()
		paused := time.Now()
		sleepUpTo(w.rng, 500*time.Millisecond)
		w.unlock(blocker)
		next := other.lock("k")
		if took := time.Since(paused); took < 1200*time.Millisecond || took > 6*time.Second {
			w.errorf("the key of a paused process was granted again after %s", took)
		}
		sleepUpTo(w.rng, 2*time.Second)
		holder.thaw()
		if err := l.Err(); !errors.Is(err, distlock.ErrSessionLost) {
			w.errorf("the lock's error after the pause: %v", err)
		}
		select {
		case <-l.Done():
		default:
			w.errorf("Done is open")
		}
		if err := l.Unlock(w.until(10 * time.Second)); !errors.Is(err, distlock.ErrNotHeld) || !errors.Is(err, distlock.ErrSessionLost) {
			w.errorf("unlock: %v", err)
		}
		wg.Wait()
		if next.Err() != nil {
			w.errorf("the lock of the running process: %v", next.Err())
		}
		if err := other.cluster().CheckFence(w.until(10*time.Second), "k", next.Fence()); err != nil {
			w.errorf("the lock of the running process: %v", err)
		}
		w.unlock(next)
		w.recovers(5 * time.Second)
	})
}

// All members make thousands of Lock calls whose context ends at about the time of the grant. The
// callers unlock each returned lock. The failed calls must leave nothing behind.
func TestVirtualCancelAgainstGrant(t *testing.T) {
	const each = 150
	virtual(t, 4, func(w *world) {
		w.add(3)
		w.startVoters(3)
		w.add(1)
		w.start()
		w.net.SetDelays(200*time.Microsecond, 300*time.Microsecond)
		l := &load{w: w, workers: 3, keys: 2, hold: 300 * time.Microsecond, stop: make(chan struct{})}
		var wg sync.WaitGroup
		for _, m := range w.members {
			for k := range l.workers {
				rng := w.rngFor(m.i, k)
				wg.Go(func() {
					for range each {
						ctx, cancel := context.WithTimeout(context.Background(), time.Duration(rng.Int64N(int64(6*time.Millisecond))))
						l.lock(ctx, m, m.cluster(), []string{"a", "b"}[rng.IntN(2)], rng.IntN(5) == 0, rng)
						cancel()
					}
				})
			}
		}
		wg.Wait()
		w.recovers(5 * time.Second)
		w.history.check()
		w.t.Logf("%d of %d were granted in time", w.history.count(), 4*l.workers*each)
	})
}

// A process is partitioned from the cluster shortly before or after it unlocks a lock that is
// detached for a day. Unlock returns when its context ends, and the key is free soon after the
// network has healed.
func TestVirtualUnlockOfDetachedWithoutLeader(t *testing.T) {
	virtual(t, 8, func(w *world) {
		w.add(3)
		w.startVoters(3)
		w.add(1)
		w.start()
		taker := w.members[w.rng.IntN(4)]
		l, err := taker.cluster().Lock(w.until(20*time.Second), "k", distlock.Detached(24*time.Hour), distlock.Cooldown(24*time.Hour))
		if err != nil {
			w.fatalf("lock: %v", err)
		}
		limit := time.Duration(1 + w.rng.Int64N(int64(3*time.Second)))
		unlock := func() {
			began := time.Now()
			err := l.Unlock(w.until(limit))
			if took := time.Since(began); took > limit {
				w.errorf("Unlock took %s, its context %s: %v", took, limit, err)
			}
			w.note("unlock: %v", err)
		}
		var unlocked sync.WaitGroup
		if w.rng.IntN(2) == 0 {
			unlocked.Go(unlock)
			time.Sleep(time.Duration(w.rng.Int64N(int64(2 * time.Millisecond))))
			w.net.Isolate(taker.ip)
		} else {
			w.net.Isolate(taker.ip)
			sleepUpTo(w.rng, 3*time.Second) // perhaps until the session is lost
			unlock()
		}
		unlocked.Wait()
		sleepUpTo(w.rng, 4*time.Second)
		w.net.HealAll()
		healed := time.Now()
		next := w.others(taker)[0].lock("k")
		if took := time.Since(healed); took > 5*time.Second {
			w.errorf("the key was free %s after the network had healed", took)
		}
		w.unlock(next)
		w.recovers(5 * time.Second)
	})
}

// A process dies while it waits for a detached lock. The key is free when its session has expired.
func TestVirtualWaiterForDetachedDies(t *testing.T) {
	virtual(t, 10, func(w *world) {
		w.add(3)
		w.startVoters(3)
		w.add(1)
		w.start()
		waiter := w.members[w.rng.IntN(4)]
		others := w.others(waiter)
		held := others[0].lock("k")
		var ended sync.WaitGroup
		c := waiter.cluster()
		ended.Go(func() {
			if l, err := c.Lock(w.until(time.Minute), "k", distlock.Detached(24*time.Hour)); err == nil {
				w.errorf("the dead process was granted fence %d", l.Fence())
			}
		})
		w.within(5*time.Second, "it waits", func() bool {
			infos, err := others[0].cluster().Locks(w.until(time.Second), "k")
			return err == nil && len(infos) == 1 && len(infos[0].Waiters) == 1
		})
		waiter.crash()
		ended.Wait()
		died := time.Now()
		sleepUpTo(w.rng, 3*time.Second) // perhaps until its session has expired
		w.unlock(held)
		next := others[1].lock("k")
		if took := time.Since(died); took > 8*time.Second {
			w.errorf("the key was free %s after the process had died", took)
		}
		w.unlock(next)
		w.recovers(5 * time.Second)
	})
}
