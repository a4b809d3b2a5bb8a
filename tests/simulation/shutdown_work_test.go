package simulation_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// These tests cover work that is still running under a lock when Leave's context is done.

// underLock runs work under the lock on key, in one of the ways that the API offers.
type underLock func(c *distlock.Cluster, key string, work func(context.Context))

func underDo(c *distlock.Cluster, key string, work func(context.Context)) {
	_ = c.Do(context.Background(), key, func(ctx context.Context, _ distlock.Fence) error { work(ctx); return nil })
}

func underSingleton(c *distlock.Cluster, key string, work func(context.Context)) {
	_ = c.RunSingleton(context.Background(), key, func(ctx context.Context) error { work(ctx); return nil })
}

func underPlainLock(c *distlock.Cluster, key string, work func(context.Context)) {
	if l, err := c.Lock(context.Background(), key); err == nil {
		work(l.Context(context.Background()))
		_ = l.Unlock(context.Background())
	}
}

var waysToLock = map[string]underLock{"Do": underDo, "job": underSingleton, "Lock": underPlainLock}

// slowWork is a critical section that outlasts the cancellation of its context.
type slowWork struct {
	world *world.World
	key   string
	ended chan struct{}

	// These are written before ended is closed.
	cancelledAt time.Time
	cause       error
}

// startSlowWork returns once the work holds key in m. It takes toStop to react to cancellation.
func startSlowWork(m *world.Member, under underLock, key string, toStop time.Duration) *slowWork {
	s := &slowWork{world: m.World, key: key, ended: make(chan struct{})}
	began := make(chan struct{})
	go under(m.Cluster(), key, func(ctx context.Context) {
		defer close(s.ended)
		close(began)
		<-ctx.Done()
		s.cancelledAt, s.cause = time.Now(), context.Cause(ctx)
		time.Sleep(toStop)
	})
	<-began
	return s
}

// awaitSuccessor acquires the work's key in next, and checks that the work has stopped by then.
func (s *slowWork) awaitSuccessor(next *world.Member) {
	l, err := next.Cluster().Lock(s.world.Until(time.Minute), s.key)
	s.world.Succeeds(err)
	select {
	case <-s.ended:
	default:
		s.world.Errorf("a key has two holders: %s got %q while the previous work was running", next.Config.Name, s.key)
		<-s.ended
	}
	s.world.Unlock(l)
	if !errors.Is(s.cause, distlock.ErrLeaving) {
		s.world.Errorf("the work was cancelled with %v, want ErrLeaving", s.cause)
	}
}

// startLeaverAndOther starts three voters, and returns any two of them.
func startLeaverAndOther(w *world.World) (leaver, other *world.Member) {
	w.Add(3, world.AcceptsLongLocks, world.DefaultSessionTTL)
	w.StartVoters(3)
	all := w.LeaderFirst()
	i := int(w.Seed % 3)
	return all[i], all[(i+1)%3]
}

// afterSignal returns a context like that of signal.NotifyContext after SIGTERM.
func afterSignal() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

func TestVirtualLeaveReleasesNoLockUnderRunningWork(t *testing.T) {
	for name, c := range map[string]struct {
		leave func(*world.Member) error
		takes time.Duration
		want  error
	}{
		"deadline": {func(m *world.Member) error { return m.Cluster().Leave(m.World.Until(2 * time.Second)) }, 2 * time.Second, context.DeadlineExceeded},
		"signal":   {func(m *world.Member) error { return m.Cluster().Leave(afterSignal()) }, time.Second, context.Canceled},
		"LeaveWhenDone": {
			func(m *world.Member) error { return m.Cluster().LeaveWhenDone(afterSignal(), 3*time.Second) }, 2 * time.Second, context.DeadlineExceeded,
		},
	} {
		for way, under := range waysToLock {
			t.Run(name+"/"+way, func(t *testing.T) {
				world.Run(t, 3, func(w *world.World) {
					leaver, other := startLeaverAndOther(w)
					work := startSlowWork(leaver, under, "k", 6*time.Second)
					began := time.Now()
					err := c.leave(leaver)
					w.WantBetween("the shutdown", time.Since(began), c.takes, c.takes+time.Second)
					work.awaitSuccessor(other)
					w.WantBetween("the handover", time.Since(began), 0, c.takes+fixture.DefaultSessionTTL+2*time.Second)
					fixture.WantError(w.T, "the shutdown", err, c.want, `1 lock was still held ("k")`, "stay locked for about 10s")
				})
			})
		}
	}
}

// Programs often pass Leave the context that a signal has cancelled.
func TestVirtualLeaveWithADoneContextLetsPromptWorkUnlock(t *testing.T) {
	for way, under := range waysToLock {
		t.Run(way, func(t *testing.T) {
			world.Run(t, 3, func(w *world.World) {
				leaver, other := startLeaverAndOther(w)
				work := startSlowWork(leaver, under, "k", 200*time.Millisecond)
				began := time.Now()
				w.Succeeds(leaver.Leave(afterSignal()))
				work.awaitSuccessor(other)
				w.WantBetween("the handover", time.Since(began), 200*time.Millisecond, time.Second)
			})
		})
	}
}

// A holder that is stuck delays only its own key.
func TestVirtualLeaveHandsOverAllButTheHeldKeys(t *testing.T) {
	world.Run(t, 3, func(w *world.World) {
		leaver, other := startLeaverAndOther(w)
		leaver.Lock("stuck")
		job := startSlowWork(leaver, underSingleton, "job", 0)
		busy := other.Lock("busy")
		go leaver.Cluster().Lock(context.Background(), "busy", distlock.Cooldown(time.Hour))
		time.Sleep(time.Second)
		fixture.WantError(w.T, "Leave", leaver.Leave(w.Until(time.Second)), context.DeadlineExceeded, `("stuck")`)

		began := time.Now()
		w.Unlock(busy)
		w.Unlock(other.Lock("busy"))
		job.awaitSuccessor(other)
		w.WantBetween("the handover", time.Since(began), 0, time.Second)
		_, err := other.Cluster().TryLock(w.Until(time.Second), "stuck")
		fixture.WantError(w.T, "TryLock", err, distlock.ErrHeld)
	})
}

// A clean shutdown would let the next cluster grant the key immediately.
func TestVirtualTheLastProcessLeavesWithRunningWork(t *testing.T) {
	withWitness(t, func(w witnessed) {
		s := w.deployRecommended(1)
		last := s.all()[0]
		work := startSlowWork(last, underDo, "k", 6*time.Second)
		fixture.WantError(w.T, "Leave", last.Leave(afterSignal()), context.Canceled)
		next := s.startPod()
		w.Within(time.Minute, "the next pod has started", func() bool { return next.Cluster() != nil })
		work.awaitSuccessor(next)
	})
}

// Leave cancels the context that it was given. That must not cut short its wait for other work.
func TestVirtualLeaveIgnoresTheCancellationThatItCauses(t *testing.T) {
	for name, c := range map[string]struct {
		under           underLock
		timeout         time.Duration // 0 means no deadline
		notice, givesUp time.Duration
	}{
		"job":                  {underSingleton, 20 * time.Second, 15 * time.Second, 20 * time.Second},
		"Do":                   {underDo, 20 * time.Second, 15 * time.Second, 20 * time.Second},
		"job-without-deadline": {underSingleton, 0, 15 * time.Second, 16 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			world.Run(t, 3, func(w *world.World) {
				leaver, other := startLeaverAndOther(w)
				work := startSlowWork(leaver, underDo, "k", 500*time.Millisecond)
				var caller sync.WaitGroup
				var began time.Time
				caller.Go(func() {
					c.under(leaver.Cluster(), "caller", func(ctx context.Context) {
						began = time.Now()
						if c.timeout > 0 {
							var cancel context.CancelFunc
							ctx, cancel = context.WithTimeout(ctx, c.timeout)
							defer cancel()
						}
						w.WantFailure("Leave", leaver.Cluster().Leave(ctx), `1 lock was still held ("caller")`)
						w.WantBetween("Leave", time.Since(began), c.givesUp, c.givesUp+time.Second)
					})
				})
				work.awaitSuccessor(other)
				caller.Wait()
				w.WantBetween("the notice", work.cancelledAt.Sub(began), c.notice, c.notice)
			})
		})
	}
}

func TestVirtualLeaveWithALocksContextCanBeCancelled(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		leaver, _ := startLeaverAndOther(w)
		parent, cancel := context.WithCancel(w.Until(time.Minute))
		time.AfterFunc(time.Second, cancel)
		ctx := leaver.Lock("k").Context(parent)
		began := time.Now()
		fixture.WantError(w.T, "Leave", leaver.Leave(ctx), context.Canceled)
		w.WantBetween("Leave", time.Since(began), 2*time.Second, 3*time.Second)
	})
}

// A closed process makes no more witness calls, so Leave must not wait for one.
func TestVirtualCloseCutsLeaveShort(t *testing.T) {
	withWitness(t, func(w witnessed) {
		m := w.deployRecommended(1).all()[0]
		c := m.Cluster()
		m.Lock("k")
		time.AfterFunc(time.Second, func() { _ = c.Close() })
		began := time.Now()
		_ = m.Leave(w.Until(time.Minute)) // the result depends on how far Close has come
		w.WantBetween("Leave", time.Since(began), time.Second, 3*time.Second)
	})
}
