package simulation_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/internal/testkit/testhook"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// Leave cancels functions under Do before it takes their locks away: 2.5 s before a deadline of 10
// s, 5 s before one of a minute. It does not cancel functions that return earlier, nor any if it
// has no deadline.
func TestFeatureLeaveCancelsFunctionsFirst(t *testing.T) {
	t.Parallel()
	world.InBubble(t, 1, func(w *world.World) {
		w.Add(3)
		for _, c := range []struct {
			given, cancelled time.Duration // measured from the call of Leave; 0: no deadline
			works            time.Duration // the function returns after this time; 0: when it is cancelled
		}{
			{given: 10 * time.Second, cancelled: 7500 * time.Millisecond},
			{given: time.Minute, cancelled: 55 * time.Second},
			{given: 10 * time.Second, works: 7 * time.Second},
			{works: 20 * time.Second},
		} {
			w.StartVoters(3)
			m, other := w.Members[0], w.Members[1]
			left := make(chan error, 1)
			err := m.Cluster().Do(context.Background(), "k", func(ctx context.Context, _ distlock.Fence) error {
				leaving := context.Background()
				if c.given > 0 {
					leaving = w.Until(c.given)
				}
				began := time.Now()
				go func() { left <- m.Cluster().Leave(leaving) }() // received below
				if c.works > 0 {
					time.Sleep(c.works)
					return ctx.Err()
				}
				<-ctx.Done()
				if took := time.Since(began); took != c.cancelled || !errors.Is(context.Cause(ctx), distlock.ErrLeaving) {
					w.Errorf("%+v: cancelled after %s, cause %v", c, took, context.Cause(ctx))
				}
				if _, err := other.Cluster().TryLock(w.Until(time.Second), "k"); !errors.Is(err, distlock.ErrHeld) {
					w.Errorf("%+v: the lock of the cancelled function: %v; want it to be held", c, err)
				}
				return nil
			})
			if err := errors.Join(err, <-left); err != nil {
				w.Errorf("%+v: got error %v, want nil", c, err)
			}
			m.Crash() // so that it can start again
		}
	})
}

// Functions that ignore their context lose their locks at the end of Leave's time, and the keys are
// free once the session has expired. Leave's error names some of them.
func TestVirtualLeaveNamesTheLocksThatItTakes(t *testing.T) {
	t.Parallel()
	world.InBubble(t, 1, func(w *world.World) {
		w.Add(3)
		w.StartVoters(3)
		m, other := w.Members[0], w.Members[1]
		var locks []*distlock.Lock
		for _, key := range []string{"a", "b", "c", "d", "e"} {
			locks = append(locks, m.Lock(key))
		}
		under := locks[0].Context(context.Background())
		later := make(chan error, 1)
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		go func() {
			<-under.Done()
			later <- m.Cluster().Do(context.WithoutCancel(under), "cleanup", func(ctx context.Context, _ distlock.Fence) error {
				return ctx.Err() // a function that began after the others were cancelled
			})
		}()
		began := time.Now()
		err := m.Cluster().Leave(ctx)
		fixture.WantError(w.T, "Leave", err, context.DeadlineExceeded, `distlock: leave: 5 locks were still held ("a", "b", "c" and 2 more): `)
		if took := time.Since(began); took < 10*time.Second || took > 21*time.Second {
			w.Errorf("Leave took %s", took)
		}
		if err := <-later; err != nil {
			w.Errorf("Do to clean up: %v", err)
		}
		for _, l := range locks {
			wantDone(w.T, l, distlock.ErrClosed)
		}
		if !errors.Is(context.Cause(under), distlock.ErrLeaving) {
			w.Errorf("the context ended with the cause %v", context.Cause(under))
		}
		for _, l := range locks {
			w.Unlock(other.Lock(l.Key()))
		}
	})
}

// During Leave, a holder can take more locks with its lock's context. All calls that release locks
// still work.
func TestVirtualHoldersCanWorkDuringLeave(t *testing.T) {
	t.Parallel()
	world.InBubble(t, 1, func(w *world.World) {
		w.Add(3, world.AcceptsLongLocks)
		w.StartVoters(3)
		m, other := w.Members[0], w.Members[1]
		c, ctx := m.Cluster(), w.Until(time.Minute)
		detached := mustLockAs(w.T, ctx, c, "detached", distlock.Detached(24*time.Hour))
		theirs := mustLockAs(w.T, ctx, other.Cluster(), "theirs", distlock.Detached(24*time.Hour))
		lost := m.Lock("lost")
		underLost := lost.Context(ctx)
		left := make(chan error, 1)
		nothing := func(context.Context, distlock.Fence) error { return nil }
		err := c.Do(ctx, "outer", func(under context.Context, _ distlock.Fence) error {
			go func() { left <- c.Leave(context.Background()) }() // received below
			<-testhook.Inspect(c).Leaving.Done()
			time.Sleep(time.Second)
			fixture.WantError(w.T, "Do with a new context", c.Do(ctx, "new", nothing), distlock.ErrLeaving, `"new"`)
			_, err := c.LockAll(ctx, []string{"x", "y"})
			fixture.WantError(w.T, "LockAll with a new context", err, distlock.ErrLeaving)
			if err := c.Do(underLost, "inner", nothing); err != nil {
				w.Errorf("Do under a lock that is held: %v", err)
			}
			w.Unlock(lost)
			fixture.WantError(w.T, "Do under a lock that is over", c.Do(context.WithoutCancel(underLost), "inner", nothing), distlock.ErrLeaving)
			if err := c.Release(ctx, detached.Handle()); err != nil {
				w.Errorf("Release of a detached lock: %v", err)
			}
			if err := c.ForceUnlock(ctx, "theirs"); err != nil {
				w.Errorf("ForceUnlock: %v", err)
			}
			return c.Do(under, "inner", func(under context.Context, _ distlock.Fence) error {
				inner, err := c.LockAll(under, []string{"x", "y"}, distlock.TTL(time.Second))
				if err == nil {
					err = inner.Unlock(ctx)
				}
				return err
			})
		})
		if err != nil {
			w.Errorf("Do during Leave: %v", err)
		}
		if err := <-left; err != nil {
			w.Errorf("Leave: %v", err)
		}
		wantDone(w.T, detached, distlock.ErrUnlocked)
		wantDone(w.T, theirs, distlock.ErrForced)
		w.Unlock(other.Lock("detached"))
		m.Crash()
		w.Start()
		w.Recovers(5 * time.Second)
	})
}

// Leave lets a pending ForceUnlock finish, even if the leaving process holds no more locks.
func TestVirtualLeaveWaitsForForceUnlock(t *testing.T) {
	t.Parallel()
	world.InBubble(t, 1, func(w *world.World) {
		w.Add(3)
		w.StartVoters(3)
		w.Add(1)
		w.Start()
		m, holder := w.Leader(), w.Members[3]
		l := holder.Lock("k")
		w.Net.Isolate(holder.IP) // until its session expires
		forced, left := make(chan error, 1), make(chan error, 1)
		go func() { forced <- m.Cluster().ForceUnlock(context.Background(), "k") }()
		time.Sleep(100 * time.Millisecond)
		go func() { left <- m.Cluster().Leave(context.Background()) }()
		if err := errors.Join(<-forced, <-left); err != nil {
			w.Errorf("%v", err)
		}
		if l.Err() == nil {
			w.Errorf("the holder's lock has not ended")
		}
		w.Net.HealAll()
	})
}

// A process leaves just as one of its waiting requests is granted. If Lock fails, the key must be
// free: neither a detached grant nor a cooldown may block it.
func TestVirtualLeaveWhileALockIsGranted(t *testing.T) {
	world.Run(t, 10, func(w *world.World) {
		w.Add(3, world.AcceptsLongLocks)
		w.StartVoters(3)
		w.Add(1)
		w.Start()
		m := w.Members[w.Rand.IntN(4)]
		c, other := m.Cluster(), w.Others(m)[0]
		held := other.Lock("k")
		kind := []distlock.LockOption{distlock.Detached(24 * time.Hour), distlock.Cooldown(24 * time.Hour)}[w.Rand.IntN(2)]
		failed := make(chan error, 1)
		go func() {
			l, err := c.Lock(w.Until(time.Hour), "k", kind)
			if err == nil {
				l.Unlock(w.Until(time.Minute)) // fails if Leave was faster
				w.Note("granted")
			}
			failed <- err
		}()
		time.Sleep(time.Second)
		go w.Unlock(held)
		time.Sleep(time.Duration(w.Rand.Int64N(int64(4 * time.Millisecond))))
		if err := c.Leave(w.Until(time.Minute)); err != nil {
			w.Errorf("Leave: %v", err)
		}
		if err := <-failed; err == nil {
			return
		}
		next, err := other.Cluster().Lock(w.Until(20*time.Second), "k")
		if err != nil {
			w.Fatalf("the process has left and its Lock has failed, but: %v", err)
		}
		w.Unlock(next)
	})
}

// Two of three in-memory voters are killed and restart in place while the third leaves. The leaving
// voter takes part in the recovery. It must not bootstrap a cluster and then leave it without a
// leader.
func TestVirtualSurvivorLeaves(t *testing.T) {
	world.Run(t, 6, func(w *world.World) {
		const limit = 5*time.Second + fixture.DefaultSessionTTL // usually three seconds less
		w.Add(3, world.Restarts, func(m *world.Member) {
			m.Config.SessionTTL, m.Config.JoinTimeout, m.Config.Expect = fixture.DefaultSessionTTL, time.Hour, 2
		})
		w.StartVoters(3)
		world.SleepUpTo(w.Rand, 5*time.Second)
		survivor := w.Members[w.Rand.IntN(3)]
		lost := w.Others(survivor)
		killedAfter := time.Duration(w.Rand.IntN(20)) * time.Millisecond
		gone := make(chan struct{})
		go func() { // ends with Leave
			defer close(gone)
			if err := survivor.Leave(w.Until(10 * time.Second)); err != nil {
				w.Note("leave: %v", err)
			}
		}()
		time.Sleep(killedAfter)
		for _, m := range lost {
			m.Crash()
		}
		began := time.Now()
		for _, m := range lost {
			m.Begin()
		}
		for _, m := range lost {
			<-m.Joining.Done
			if m.Joining.Err != nil {
				w.Fatalf("%s: join: %v", m.Config.Name, m.Joining.Err)
			}
		}
		w.Unlock(lost[0].Lock("k"))
		if took := time.Since(began); took > limit {
			w.Errorf("the first lock came %s after the last start", took)
		}
		<-gone
	})
}

// All pods of a Deployment are replaced at once, and DNS lists only the new ones. An old pod holds
// its lock for some more seconds and is paused meanwhile. Leave waits for the release, and no new
// pod gets the lock earlier.
func TestVirtualLeavingHolderAndNewPods(t *testing.T) {
	world.Run(t, 5, func(w *world.World) {
		names := &fixture.Resolver{}
		w.Names = names
		n := 1 + 2*w.Rand.IntN(2)
		w.Add(2*n, func(m *world.Member) { m.Config.SessionTTL = fixture.DefaultSessionTTL })
		before, after := w.Members[:n], w.Members[n:]
		publish := func(pods []*world.Member) {
			var ips []string
			for _, m := range pods {
				ips = append(ips, m.IP)
			}
			names.Set("shop.test", ips...)
		}
		for _, m := range w.Members {
			m.Config.Peers, m.Config.Expect = []string{"shop.test:7950"}, n/2+1
		}
		publish(before)
		for _, m := range before {
			m.Begin()
		}
		for _, m := range before {
			<-m.Joining.Done
		}
		time.Sleep(time.Minute)
		holds := w.Rand.IntN(n)
		held := before[holds].Lock("k")
		publish(after)
		var leaving sync.WaitGroup
		for _, m := range before {
			leaving.Go(func() {
				if err := m.Leave(w.Until(20 * time.Second)); err != nil {
					w.Errorf("%s: leave: %v", m.Config.Name, err)
				}
			})
		}
		var released time.Time
		leaving.Go(func() {
			time.Sleep(2 * time.Second)
			holder := before[holds]
			holder.Pause()
			time.Sleep(time.Duration(w.Seed%5) * time.Second)
			holder.Thaw()
			time.Sleep(3 * time.Second)
			released = time.Now()
			if err := held.Unlock(context.Background()); err != nil {
				w.Errorf("unlock: %v", err)
			}
		})
		world.SleepUpTo(w.Rand, time.Second)
		for _, m := range after {
			m.Begin()
		}
		for _, m := range after {
			<-m.Joining.Done
			if m.Joining.Err != nil {
				w.Fatalf("%s: join: %v", m.Config.Name, m.Joining.Err)
			}
		}
		l := after[0].Lock("k")
		if held.Err() == nil {
			w.Errorf("%s has fence %d of a lock that is still held with fence %d", after[0].Config.Name, l.Fence(), held.Fence())
		}
		if took := time.Since(released); took > 2*time.Second {
			w.Errorf("the next grant came %s after the lock was released", took)
		}
		w.Unlock(l)
		leaving.Wait()
		w.Recovers(20 * time.Second)
	})
}

func mustLockAs(t testing.TB, ctx context.Context, l distlock.Locker, key string, opts ...distlock.LockOption) *distlock.Lock {
	t.Helper()
	lock, err := l.Lock(ctx, key, opts...)
	if err != nil {
		t.Fatalf("lock %q: %v", key, err)
	}
	return lock
}

// wantDone checks that l has ended with the given error.
func wantDone(t *testing.T, l *distlock.Lock, why error) {
	t.Helper()
	select {
	case <-l.Done():
	default:
		t.Errorf("Done of %q is open", l.Key())
	}
	if !errors.Is(l.Err(), why) {
		t.Errorf("Err of %q is %v; want %v", l.Key(), l.Err(), why)
	}
}

// Raft's shutdown does not wait for its dials to silent machines.
func TestVirtualALeaderStopsWhileItDialsSilentVoters(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		w.Add(3)
		w.StartVoters(3)
		all := w.LeaderFirst()
		all[1].Crash()
		time.Sleep(time.Second) // the leader drops its connections
		w.Net.Isolate(all[1].IP)
		time.Sleep(time.Second)
		began := time.Now()
		w.Succeeds(all[0].Node().LocalRaft.Replica().Shutdown())
		w.WantBetween("the shutdown", time.Since(began), 0, time.Second/10)
	})
}
