package distlock_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

// endingCalls has the calls that cancel the context of the lock that they are given.
var endingCalls = map[string]func(context.Context, *distlock.Cluster, *distlock.Lock) error{
	"Unlock": func(ctx context.Context, _ *distlock.Cluster, l *distlock.Lock) error { return l.Unlock(ctx) },
	"Release": func(ctx context.Context, c *distlock.Cluster, l *distlock.Lock) error {
		return c.Release(ctx, l.Handle())
	},
	"Revoke": func(ctx context.Context, c *distlock.Cluster, l *distlock.Lock) error {
		return c.Revoke(ctx, l.Key(), l.Fence())
	},
	"ForceUnlock": func(ctx context.Context, c *distlock.Cluster, l *distlock.Lock) error {
		return c.ForceUnlock(ctx, l.Key())
	},
	"Adopt": func(ctx context.Context, c *distlock.Cluster, l *distlock.Lock) error {
		adopted, err := c.Adopt(ctx, l.Handle())
		if err != nil {
			return err
		}
		return adopted.Unlock(context.WithoutCancel(ctx))
	},
}

func acquire(t *testing.T, ctx context.Context, c distlock.Locker, key string) *distlock.Lock {
	t.Helper()
	l, err := c.TryLock(ctx, key)
	if err != nil {
		t.Fatalf("TryLock(%q) = %v, want nil", key, err)
	}
	return l
}

// An adopted lock has another token than its handle.
func TestACallAcceptsTheContextOfAnAdoptedLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3).Member(0)
		for name, call := range endingCalls {
			l, err := c.Adopt(t.Context(), acquire(t, t.Context(), c, name).Handle())
			if err != nil {
				t.Fatal(err)
			}
			if err := call(l.Context(t.Context()), c, l); err != nil {
				t.Errorf("%s() = %v, want nil", name, err)
			}
		}
	})
}

func TestACallAcceptsTheContextOfTheLockThatItEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := distlocktest.New(t, 3)
		c, other := all.Member((all.Leader()+1)%3), all.Member(all.Leader())
		for name, call := range endingCalls {
			for shape, derive := range map[string]func(*distlock.Lock) context.Context{
				"its context":       func(l *distlock.Lock) context.Context { return l.Context(t.Context()) },
				"its context twice": func(l *distlock.Lock) context.Context { return l.Context(l.Context(t.Context())) },
				"a derived context": func(l *distlock.Lock) context.Context {
					ctx, cancel := context.WithTimeout(l.Context(t.Context()), time.Minute)
					t.Cleanup(cancel)
					return ctx
				},
				"a nested lock's context": func(l *distlock.Lock) context.Context {
					ctx := l.Context(t.Context())
					return acquire(t, ctx, c, "inner of "+l.Key()).Context(ctx)
				},
			} {
				key := name + " with " + shape
				l := acquire(t, t.Context(), c, key)
				if err := call(derive(l), c, l); err != nil {
					t.Errorf("%s: got %v, want nil", key, err)
				}
				acquire(t, t.Context(), other, key) // the call has waited for the release
			}
		}
	})
}

func TestNestedLocksUnlockWithTheInnermostContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locker := distlocktest.NewLocker(t)
		outer := acquire(t, t.Context(), locker, "outer")
		ctx := outer.Context(t.Context())
		inner := acquire(t, ctx, locker, "inner")
		ctx = inner.Context(ctx)
		if err := errors.Join(inner.Unlock(ctx), outer.Unlock(ctx), outer.Unlock(ctx)); err != nil {
			t.Errorf("got %v, want nil", err)
		}
	})
}

// The caller is partitioned, so only its context can end the call within a second.
func TestACallWithItsLocksContextStillGivesUp(t *testing.T) {
	type shape struct {
		derive func(l *distlock.Lock) (context.Context, context.CancelFunc)
		want   error
	}
	background := context.Background()
	shapes := map[string]shape{
		"the parent is cancelled": {func(l *distlock.Lock) (context.Context, context.CancelFunc) {
			parent, cancel := context.WithCancel(background)
			time.AfterFunc(time.Second, cancel)
			return l.Context(parent), cancel
		}, context.Canceled},
		"the parent times out": {func(l *distlock.Lock) (context.Context, context.CancelFunc) {
			parent, cancel := context.WithTimeout(background, time.Second)
			return l.Context(parent), cancel
		}, context.DeadlineExceeded},
		"a derived context times out": {func(l *distlock.Lock) (context.Context, context.CancelFunc) {
			return context.WithTimeout(l.Context(background), time.Second)
		}, context.DeadlineExceeded},
		"the context outlives a cancelled parent": {func(l *distlock.Lock) (context.Context, context.CancelFunc) {
			parent, cancel := context.WithCancel(background)
			cancel()
			return context.WithTimeout(context.WithoutCancel(l.Context(parent)), time.Second)
		}, context.DeadlineExceeded},
	}
	synctest.Test(t, func(t *testing.T) {
		all := distlocktest.New(t, 2, func(i int, cfg *distlock.Config) { cfg.NoVote, cfg.Expect = i == 1, 1 })
		c := all.Member(1)
		try := func(name, what string, s shape) {
			l := acquire(t, t.Context(), c, name+" when "+what)
			ctx, cancel := s.derive(l)
			defer cancel()
			all.Cut(1)
			began := time.Now()
			err := endingCalls[name](ctx, c, l)
			if took := time.Since(began); !errors.Is(err, s.want) || took != time.Second {
				t.Errorf("%s: got %v after %v, want %v after 1s", l.Key(), err, took, s.want)
			}
			all.Heal()
			time.Sleep(2 * time.Second)
		}
		for name := range endingCalls {
			for what, s := range shapes {
				try(name, what, s)
			}
		}
		// Until the leader responds, this call hasn't cancelled anything.
		try("Revoke", "a derived context is cancelled", shape{func(l *distlock.Lock) (context.Context, context.CancelFunc) {
			ctx, cancel := context.WithCancel(l.Context(background))
			time.AfterFunc(time.Second, cancel)
			return ctx, cancel
		}, context.Canceled})
	})
}

// Adopt keeps the key and the handle, so these calls could hit the next holder.
func TestACallWithAFormerHoldersContextSparesTheNextHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 1).Member(0)
		for name, call := range endingCalls {
			old := acquire(t, t.Context(), c, name)
			ctx := old.Context(t.Context())
			next, err := c.Adopt(t.Context(), old.Handle())
			if err != nil {
				t.Fatal(err)
			}
			err = call(ctx, c, old)
			time.Sleep(time.Second)
			if err == nil || next.Err() != nil {
				t.Errorf("%s returns %v, and the next lock has the error %v; want an error and nil", name, err, next.Err())
			}
		}
	})
}

func TestACleanupContextOutlivesTheParentOfItsLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := distlocktest.New(t, 3)
		c := all.Member((all.Leader() + 1) % 3)
		for name, call := range endingCalls {
			request, cancelRequest := context.WithCancel(t.Context())
			l := acquire(t, request, c, name)
			cleanup, cancel := context.WithTimeout(context.WithoutCancel(l.Context(request)), time.Minute)
			time.AfterFunc(time.Nanosecond, cancelRequest) // during the call
			if err := call(cleanup, c, l); err != nil {
				t.Errorf("%s: got %v, want nil", name, err)
			}
			cancel()
		}
	})
}

// With a shared lock's context, ForceUnlock names only a key, so a call that outlived its lock
// would revoke the next holder.
func TestForceUnlockGivesUpWhenItsLockEndsOtherwise(t *testing.T) {
	type story func(t *testing.T, c *distlock.Cluster, l *distlock.Lock) (ctx context.Context, finish func())
	nested := func(t *testing.T, c *distlock.Cluster, l *distlock.Lock) (context.Context, func()) {
		ctx := l.Context(t.Context())
		inner := acquire(t, ctx, c, "inner")
		return inner.Context(ctx), func() { _ = inner.Unlock(t.Context()) }
	}
	for name, begin := range map[string]story{
		"the lock is unlocked": func(t *testing.T, _ *distlock.Cluster, l *distlock.Lock) (context.Context, func()) {
			return l.Context(t.Context()), func() { _ = l.Unlock(t.Context()) }
		},
		"a nested lock is unlocked, and the session is lost": nested,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				all := distlocktest.New(t, 2, func(i int, cfg *distlock.Config) { cfg.NoVote, cfg.Expect = i == 1, 1 })
				c := all.Member(1)
				l, err := c.Lock(t.Context(), "key", distlock.Shared())
				if err != nil {
					t.Fatal(err)
				}
				ctx, finish := begin(t, c, l)
				all.Cut(1)
				for c.Status().Ready { // otherwise the call would be sent, and would fail with the session
					time.Sleep(10 * time.Millisecond)
				}
				if err := l.Err(); err != nil {
					t.Fatalf("the lock was lost before the call: %v", err)
				}
				result := make(chan error, 1)
				go func() { result <- c.ForceUnlock(ctx, "key") }()
				synctest.Wait()
				finish()
				next, err := all.Member(0).Lock(t.Context(), "key")
				if err != nil {
					t.Fatal(err)
				}
				all.Heal()
				time.Sleep(time.Minute)
				if err := <-result; !errors.Is(err, context.Canceled) || next.Err() != nil {
					t.Errorf("ForceUnlock = %v, and the next lock has the error %v; want context.Canceled and nil", err, next.Err())
				}
			})
		})
	}
}

func TestACallAcceptsTheContextOfAnUnlockedNestedLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := distlocktest.New(t, 3)
		c := all.Member((all.Leader() + 1) % 3)
		for name, call := range endingCalls {
			outer := acquire(t, t.Context(), c, name)
			ctx := unlockedNestedContext(t, outer.Context(t.Context()), c)
			if err := call(ctx, c, outer); err != nil {
				t.Errorf("%s: got %v, want nil", name, err)
			}
		}
	})
}

// unlockedNestedContext returns the context of a lock that was nested in ctx's, and is unlocked.
func unlockedNestedContext(t *testing.T, ctx context.Context, c distlock.Locker) context.Context {
	t.Helper()
	inner := acquire(t, ctx, c, "inner")
	ctx = inner.Context(ctx)
	if err := inner.Unlock(ctx); err != nil {
		t.Fatal(err)
	}
	return ctx
}

// Shortly before its deadline, Leave cancels the context of a lock that is still held.
func TestACallWithAnUnlockedNestedContextWorksDuringLeave(t *testing.T) {
	for _, name := range []string{"Unlock", "Release", "Revoke", "ForceUnlock"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				all := distlocktest.New(t, 3)
				c := all.Member((all.Leader() + 1) % 3)
				l := acquire(t, t.Context(), c, "key")
				held := l.Context(t.Context())
				ctx := unlockedNestedContext(t, held, c)
				limit, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				go c.Leave(limit)
				<-held.Done()
				if err := endingCalls[name](ctx, c, l); err != nil {
					t.Errorf("got %v, want nil", err)
				}
				<-c.Done()
			})
		})
	}
}

func TestUnlockWithAnUnlockedNestedContextReleasesALostDetachedLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := distlocktest.New(t, 2, func(i int, cfg *distlock.Config) { cfg.NoVote, cfg.Expect = i == 1, 1 })
		l, err := all.Member(1).Lock(t.Context(), "key", distlock.Detached(time.Hour))
		if err != nil {
			t.Fatal(err)
		}
		ctx := unlockedNestedContext(t, l.Context(t.Context()), all.Member(1))
		all.Cut(1)
		<-l.Done()
		all.Heal()
		time.Sleep(time.Minute)
		if err := l.Unlock(ctx); !errors.Is(err, distlock.ErrSessionLost) {
			t.Errorf("Unlock = %v, want ErrSessionLost", err)
		}
		all.Kill(1) // the program exits on that error
		acquire(t, t.Context(), all.Member(0), "key")
	})
}

// The usual idiom for cleaning up, in a holder whose lock has already gone to the next one.
func TestForceUnlockWithAnExclusiveLocksContextRevokesOnlyThatLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := distlocktest.New(t, 2)
		c := all.Member(0)
		old := acquire(t, t.Context(), c, "key")
		cleanup := context.WithoutCancel(old.Context(t.Context()))
		nested := acquire(t, cleanup, c, "inner").Context(cleanup)
		if err := old.Unlock(t.Context()); err != nil {
			t.Fatal(err)
		}
		next := acquire(t, t.Context(), all.Member(1), "key")
		for name, ctx := range map[string]context.Context{"its context": cleanup, "a nested lock's context": nested} {
			if err := c.ForceUnlock(ctx, "key"); !errors.Is(err, distlock.ErrNotHeld) || next.Err() != nil {
				t.Errorf("ForceUnlock with %s = %v, and the next lock has the error %v; want ErrNotHeld and nil", name, err, next.Err())
			}
		}

		other := acquire(t, t.Context(), all.Member(1), "other")
		if err := c.ForceUnlock(cleanup, "other"); err != nil || !errors.Is(other.Err(), distlock.ErrForced) {
			t.Errorf("ForceUnlock of another key = %v, and its lock has the error %v; want nil and ErrForced", err, other.Err())
		}
	})
}

func TestForceUnlockWithASharedLocksContextRevokesEveryHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 1).Member(0)
		own, ownErr := c.Lock(t.Context(), "key", distlock.Shared())
		other, otherErr := c.Lock(t.Context(), "key", distlock.Shared())
		if err := errors.Join(ownErr, otherErr); err != nil {
			t.Fatal(err)
		}
		if err := c.ForceUnlock(own.Context(t.Context()), "key"); err != nil || !errors.Is(other.Err(), distlock.ErrForced) {
			t.Errorf("ForceUnlock = %v, and the other lock has the error %v; want nil and ErrForced", err, other.Err())
		}
	})
}
