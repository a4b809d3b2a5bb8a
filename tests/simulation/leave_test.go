package simulation_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/fixture"
	"github.com/godistlock/distlock/internal/harness/testhook"
)

// Leave cancels functions under Do before it takes their locks away: 2.5 s before a deadline of 10
// s, 5 s before one of a minute. It does not cancel functions that return earlier, nor any if it
// has no deadline.
func TestFeatureLeaveCancelsFunctionsFirst(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(w *world) {
		w.add(3)
		for _, c := range []struct {
			given, cancelled time.Duration // measured from the call of Leave; 0: no deadline
			works            time.Duration // the function returns after this time; 0: when it is cancelled
		}{
			{given: 10 * time.Second, cancelled: 7500 * time.Millisecond},
			{given: time.Minute, cancelled: 55 * time.Second},
			{given: 10 * time.Second, works: 7 * time.Second},
			{works: 20 * time.Second},
		} {
			w.startVoters(3)
			m, other := w.members[0], w.members[1]
			left := make(chan error, 1)
			err := m.cluster().Do(context.Background(), "k", func(ctx context.Context, _ distlock.Fence) error {
				leaving := context.Background()
				if c.given > 0 {
					leaving = w.until(c.given)
				}
				began := time.Now()
				go func() { left <- m.cluster().Leave(leaving) }() // received below
				if c.works > 0 {
					time.Sleep(c.works)
					return ctx.Err()
				}
				<-ctx.Done()
				if took := time.Since(began); took != c.cancelled || !errors.Is(context.Cause(ctx), distlock.ErrLeaving) {
					w.errorf("%+v: cancelled after %s, cause %v", c, took, context.Cause(ctx))
				}
				if _, err := other.cluster().TryLock(w.until(time.Second), "k"); !errors.Is(err, distlock.ErrHeld) {
					w.errorf("%+v: the lock of the cancelled function: %v; want it to be held", c, err)
				}
				return nil
			})
			if err := errors.Join(err, <-left); err != nil {
				w.errorf("%+v: got error %v, want nil", c, err)
			}
			m.crash() // so that it can start again
		}
	})
}

// Functions that ignore their context lose their locks at the end of Leave's time. Its error names
// some of them.
func TestVirtualLeaveNamesTheLocksThatItTakes(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(w *world) {
		w.add(3)
		w.startVoters(3)
		m, other := w.members[0], w.members[1]
		var locks []*distlock.Lock
		for _, key := range []string{"a", "b", "c", "d", "e"} {
			locks = append(locks, m.lock(key))
		}
		under := locks[0].Context(context.Background())
		later := make(chan error, 1)
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		go func() {
			<-under.Done()
			later <- m.cluster().Do(context.WithoutCancel(under), "cleanup", func(ctx context.Context, _ distlock.Fence) error {
				return ctx.Err() // a function that began after the others were cancelled
			})
		}()
		began := time.Now()
		err := m.cluster().Leave(ctx)
		fixture.WantError(w.t, "Leave", err, context.DeadlineExceeded, `distlock: leave: 5 locks were still held ("a", "b", "c" and 2 more): `)
		if took := time.Since(began); took < 10*time.Second || took > 21*time.Second {
			w.errorf("Leave took %s", took)
		}
		if err := <-later; err != nil {
			w.errorf("Do to clean up: %v", err)
		}
		for _, l := range locks {
			wantDone(w.t, l, distlock.ErrClosed)
		}
		if !errors.Is(context.Cause(under), distlock.ErrLeaving) {
			w.errorf("the context ended with the cause %v", context.Cause(under))
		}
		for _, l := range locks {
			w.unlock(other.lock(l.Key()))
		}
	})
}

// During Leave, a holder can take more locks with its lock's context. All calls that release locks
// still work.
func TestVirtualHoldersCanWorkDuringLeave(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(w *world) {
		w.add(3)
		w.startVoters(3)
		m, other := w.members[0], w.members[1]
		c, ctx := m.cluster(), w.until(time.Minute)
		detached := mustLockAs(w.t, ctx, c, "detached", distlock.Detached(24*time.Hour))
		theirs := mustLockAs(w.t, ctx, other.cluster(), "theirs", distlock.Detached(24*time.Hour))
		lost := m.lock("lost")
		underLost := lost.Context(ctx)
		left := make(chan error, 1)
		nothing := func(context.Context, distlock.Fence) error { return nil }
		err := c.Do(ctx, "outer", func(under context.Context, _ distlock.Fence) error {
			go func() { left <- c.Leave(context.Background()) }() // received below
			<-testhook.Inspect(c).Leaving.Done()
			time.Sleep(time.Second)
			fixture.WantError(w.t, "Do with a new context", c.Do(ctx, "new", nothing), distlock.ErrLeaving, `"new"`)
			_, err := c.LockAll(ctx, []string{"x", "y"})
			fixture.WantError(w.t, "LockAll with a new context", err, distlock.ErrLeaving)
			if err := c.Do(underLost, "inner", nothing); err != nil {
				w.errorf("Do under a lock that is held: %v", err)
			}
			w.unlock(lost)
			fixture.WantError(w.t, "Do under a lock that is over", c.Do(context.WithoutCancel(underLost), "inner", nothing), distlock.ErrLeaving)
			if err := c.Release(ctx, detached.Handle()); err != nil {
				w.errorf("Release of a detached lock: %v", err)
			}
			if err := c.ForceUnlock(ctx, "theirs"); err != nil {
				w.errorf("ForceUnlock: %v", err)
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
			w.errorf("Do during Leave: %v", err)
		}
		if err := <-left; err != nil {
			w.errorf("Leave: %v", err)
		}
		wantDone(w.t, detached, distlock.ErrUnlocked)
		wantDone(w.t, theirs, distlock.ErrForced)
		w.unlock(other.lock("detached"))
		m.crash()
		w.start()
		w.recovers(5 * time.Second)
	})
}

// Leave lets a pending ForceUnlock finish, even if the leaving process holds no more locks.
func TestVirtualLeaveWaitsForForceUnlock(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(w *world) {
		w.add(3)
		w.startVoters(3)
		w.add(1)
		w.start()
		m, holder := w.leader(), w.members[3]
		l := holder.lock("k")
		w.net.Isolate(holder.ip) // until its session expires
		forced, left := make(chan error, 1), make(chan error, 1)
		go func() { forced <- m.cluster().ForceUnlock(context.Background(), "k") }()
		time.Sleep(100 * time.Millisecond)
		go func() { left <- m.cluster().Leave(context.Background()) }()
		if err := errors.Join(<-forced, <-left); err != nil {
			w.errorf("%v", err)
		}
		if l.Err() == nil {
			w.errorf("the holder's lock has not ended")
		}
		w.net.HealAll()
	})
}

// A process leaves just as one of its waiting requests is granted. If Lock fails, the key must be
// free: neither a detached grant nor a cooldown may block it.
func TestVirtualLeaveWhileALockIsGranted(t *testing.T) {
	virtual(t, 10, func(w *world) {
		w.add(3)
		w.startVoters(3)
		w.add(1)
		w.start()
		m := w.members[w.rng.IntN(4)]
		c, other := m.cluster(), w.others(m)[0]
		held := other.lock("k")
		kind := []distlock.LockOption{distlock.Detached(24 * time.Hour), distlock.Cooldown(24 * time.Hour)}[w.rng.IntN(2)]
		failed := make(chan error, 1)
		go func() {
			l, err := c.Lock(w.until(time.Hour), "k", kind)
			if err == nil {
				l.Unlock(w.until(time.Minute)) // fails if Leave was faster
				w.note("granted")
			}
			failed <- err
		}()
		time.Sleep(time.Second)
		go w.unlock(held)
		time.Sleep(time.Duration(w.rng.Int64N(int64(4 * time.Millisecond))))
		if err := c.Leave(w.until(time.Minute)); err != nil {
			w.errorf("Leave: %v", err)
		}
		if err := <-failed; err == nil {
			return
		}
		next, err := other.cluster().Lock(w.until(20*time.Second), "k")
		if err != nil {
			w.fatalf("the process has left and its Lock has failed, but: %v", err)
		}
		w.unlock(next)
	})
}

// Two of three in-memory voters are killed and restart in place while the third leaves. The leaving
// voter takes part in the recovery. It must not bootstrap a cluster and then leave it without a
// leader.
func TestVirtualSurvivorLeaves(t *testing.T) {
	virtual(t, 6, func(w *world) {
		const limit = 5*time.Second + fixture.DefaultSessionTTL // usually three seconds less
		w.add(3, restarts, func(m *member) {
			m.cfg.SessionTTL, m.cfg.JoinTimeout, m.cfg.Expect = fixture.DefaultSessionTTL, time.Hour, 2
		})
		w.startVoters(3)
		sleepUpTo(w.rng, 5*time.Second)
		survivor := w.members[w.rng.IntN(3)]
		lost := w.others(survivor)
		killedAfter := time.Duration(w.rng.IntN(20)) * time.Millisecond
		gone := make(chan struct{})
		go func() { // ends with Leave
			defer close(gone)
			if err := survivor.leave(w.until(10 * time.Second)); err != nil {
				w.note("leave: %v", err)
			}
		}()
		time.Sleep(killedAfter)
		for _, m := range lost {
			m.crash()
		}
		began := time.Now()
		for _, m := range lost {
			m.begin()
		}
		for _, m := range lost {
			<-m.joining.done
			if m.joining.err != nil {
				w.fatalf("%s: join: %v", m.cfg.Name, m.joining.err)
			}
		}
		w.unlock(lost[0].lock("k"))
		if took := time.Since(began); took > limit {
			w.errorf("the first lock came %s after the last start", took)
		}
		<-gone
	})
}

// All pods of a Deployment are replaced at once, and DNS lists only the new ones. An old pod holds
// its lock for some more seconds and is paused meanwhile. Leave waits for the release, and no new
// pod gets the lock earlier.
func TestVirtualLeavingHolderAndNewPods(t *testing.T) {
	virtual(t, 5, func(w *world) {
		names := &fixture.Resolver{}
		w.names = names
		n := 1 + 2*w.rng.IntN(2)
		w.add(2*n, func(m *member) { m.cfg.SessionTTL = fixture.DefaultSessionTTL })
		before, after := w.members[:n], w.members[n:]
		publish := func(pods []*member) {
			var ips []string
			for _, m := range pods {
				ips = append(ips, m.ip)
			}
			names.Set("shop.test", ips...)
		}
		for _, m := range w.members {
			m.cfg.Peers, m.cfg.Expect = []string{"shop.test:7950"}, n/2+1
		}
		publish(before)
		for _, m := range before {
			m.begin()
		}
		for _, m := range before {
			<-m.joining.done
		}
		time.Sleep(time.Minute)
		holds := w.rng.IntN(n)
		held := before[holds].lock("k")
		publish(after)
		var leaving sync.WaitGroup
		for _, m := range before {
			leaving.Go(func() {
				if err := m.leave(w.until(20 * time.Second)); err != nil {
					w.errorf("%s: leave: %v", m.cfg.Name, err)
				}
			})
		}
		var released time.Time
		leaving.Go(func() {
			time.Sleep(2 * time.Second)
			holder := before[holds]
			holder.pause()
			time.Sleep(time.Duration(w.seed%5) * time.Second)
			holder.thaw()
			time.Sleep(3 * time.Second)
			released = time.Now()
			if err := held.Unlock(context.Background()); err != nil {
				w.errorf("unlock: %v", err)
			}
		})
		sleepUpTo(w.rng, time.Second)
		for _, m := range after {
			m.begin()
		}
		for _, m := range after {
			<-m.joining.done
			if m.joining.err != nil {
				w.fatalf("%s: join: %v", m.cfg.Name, m.joining.err)
			}
		}
		l := after[0].lock("k")
		if held.Err() == nil {
			w.errorf("%s has fence %d of a lock that is still held with fence %d", after[0].cfg.Name, l.Fence(), held.Fence())
		}
		if took := time.Since(released); took > 2*time.Second {
			w.errorf("the next grant came %s after the lock was released", took)
		}
		w.unlock(l)
		leaving.Wait()
		w.recovers(20 * time.Second)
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
	virtual(t, 1, func(w *world) {
		w.add(3)
		w.startVoters(3)
		all := w.leaderFirst()
		all[1].crash()
		time.Sleep(time.Second) // the leader drops its connections
		w.net.Isolate(all[1].ip)
		time.Sleep(time.Second)
		began := time.Now()
		w.succeeds(all[0].ownNode().LocalRaft.Replica().Shutdown())
		w.wantBetween("the shutdown", time.Since(began), 0, time.Second/10)
	})
}
