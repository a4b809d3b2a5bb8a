package distlocktest_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

// These tests show what a call tells the handler of a request.

func withThree(t *testing.T, test func(*testing.T, *distlocktest.Cluster), change ...func(int, *distlock.Config)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, distlocktest.New(t, 3, change...)) })
}

func wantPhrase(t *testing.T, err error, phrase string, want bool) {
	t.Helper()
	if err == nil || strings.Contains(err.Error(), phrase) != want {
		t.Fatalf("got the error %v; it should have %q: %v", err, phrase, want)
	}
}

func wantTimeoutThatIsNotBusy(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, distlock.ErrBusy) {
		t.Fatalf("got the error %v, want a timeout without ErrBusy", err)
	}
}

func untilTheEnd(ctx context.Context, _ distlock.Fence) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestDoReturnsTheResultOfFinishedWork(t *testing.T) {
	withThree(t, func(t *testing.T, c *distlocktest.Cluster) {
		for _, limit := range []time.Duration{time.Second, time.Minute} { // the session ends in between
			for _, result := range []error{nil, errors.New("sold out")} {
				i := (c.Leader() + 1) % 3
				began := time.Now()
				err := c.Member(i).Do(within(t, limit), "k", func(context.Context, distlock.Fence) error {
					c.Cut(i)
					return result
				})
				if !errors.Is(err, result) || errors.Is(err, distlock.ErrNotHeld) || time.Since(began) > limit {
					t.Fatalf("with %s, Do returns %v after %s, want %v", limit, err, time.Since(began), result)
				}
				c.Heal()
				wantErr(t, lock(t, c.Member(i), "k").Unlock(t.Context()), nil)
			}
		}
	})
}

func TestAReadSeesTheReleaseOfADoWhoseContextHasEnded(t *testing.T) {
	withThree(t, func(t *testing.T, c *distlocktest.Cluster) {
		untilJustBefore := func(ctx context.Context, _ distlock.Fence) error {
			deadline, _ := ctx.Deadline()
			time.Sleep(time.Until(deadline) - time.Nanosecond)
			return nil
		}
		for i := range 30 {
			m := c.Member(i % 3)
			wantErr(t, m.Do(within(t, 100*time.Millisecond), "k", untilJustBefore), nil)
			if holders, err := m.Holders(t.Context(), "k"); err != nil || len(holders) > 0 {
				t.Fatalf("Holders() = %v, %v; want no holders and no error", holders, err)
			}
		}
	})
}

func TestAProgramThatExitsAfterDoHasReleased(t *testing.T) {
	withThree(t, func(t *testing.T, c *distlocktest.Cluster) {
		leader := c.Leader()
		m := c.Member((leader + 1) % 3)
		wantTimeoutThatIsNotBusy(t, m.Do(within(t, time.Second), "k", untilTheEnd))
		wantErr(t, m.Close(), nil)
		lock(t, c.Member(leader), "k", distlock.Wait(time.Second))
	})
}

func TestErrBusyMeansThatOthersHadTheKey(t *testing.T) {
	withThree(t, func(t *testing.T, c *distlocktest.Cluster) {
		i := (c.Leader() + 1) % 3
		holder, m := c.Member(c.Leader()), c.Member(i)
		lock(t, holder, "held")
		lock(t, holder, "cooling", distlock.Cooldown(time.Hour))
		wantErr(t, m.ForceUnlock(t.Context(), "cooling"), nil)
		for _, key := range []string{"held", "cooling"} {
			_, err := m.TryLock(t.Context(), key)
			wantErr(t, err, distlock.ErrBusy)
			wantErr(t, err, distlock.ErrHeld)
			_, err = m.LockAll(t.Context(), []string{"free", key}, distlock.Wait(time.Second))
			wantErr(t, err, distlock.ErrBusy)
			wantErr(t, err, context.DeadlineExceeded)
			if errors.Is(err, distlock.ErrHeld) {
				t.Errorf("a wait matches ErrHeld: %v", err)
			}
		}
		time.AfterFunc(time.Second, func() { c.Cut(i) })
		_, err := m.Lock(within(t, 6*time.Second), "held")
		wantErr(t, err, distlock.ErrNoQuorum)
		wantTimeoutThatIsNotBusy(t, err)
	})
}

func TestAnErrorNamesTheHolderAtTheEndOfTheWait(t *testing.T) {
	withThree(t, func(t *testing.T, c *distlocktest.Cluster) {
		const own = "the holder is this process"
		first := lock(t, c.Member(0), "k")
		m := c.Member(1)
		_, err := m.Lock(within(t, time.Second), "k")
		wantPhrase(t, err, own, false)
		go func() { _, _ = m.Lock(t.Context(), "k") }()
		time.Sleep(time.Second)
		time.AfterFunc(800*time.Millisecond, func() { _ = first.Unlock(t.Context()) })
		_, err = m.Lock(within(t, time.Second), "k")
		wantPhrase(t, err, `held by "`+m.Status().Name, true)
		wantPhrase(t, err, own, true)
		_, err = m.TryLock(t.Context(), "k")
		wantPhrase(t, err, own, true)
	})
}

func TestALockOutlastsTheDeadlineOfItsWait(t *testing.T) {
	withThree(t, func(t *testing.T, c *distlocktest.Cluster) {
		for _, after := range []time.Duration{500 * time.Millisecond, 900 * time.Millisecond, 950 * time.Millisecond} {
			lock(t, c.Member(0), "k", distlock.TTL(after))
			held := lock(t, c.Member(1), "k", distlock.Wait(time.Second), distlock.Caller())
			time.Sleep(time.Second)
			wantErr(t, held.Unlock(t.Context()), nil)
		}
	})
}

type wrappedContext struct{ context.Context }

func TestOnlyAContextThatEndsWithTheLockIsNested(t *testing.T) {
	withThree(t, func(t *testing.T, c *distlocktest.Cluster) {
		type key struct{}
		bury := func(parent context.Context) context.Context {
			limited, stop := context.WithTimeout(context.WithValue(parent, key{}, 1), time.Hour)
			t.Cleanup(stop)
			ctx, cancel := context.WithCancel(wrappedContext{limited})
			t.Cleanup(cancel)
			return ctx
		}
		m := c.Member(0)
		held := lock(t, m, "k").Context(context.WithoutCancel(t.Context()))
		free := context.WithoutCancel(held)
		inner, err := m.Lock(free, "other")
		wantErr(t, err, nil)
		for ctx, want := range map[context.Context]error{
			held: distlock.ErrDeadlock, bury(held): distlock.ErrDeadlock,
			free: distlock.ErrBusy, bury(context.WithoutCancel(bury(held))): distlock.ErrBusy, inner.Context(free): distlock.ErrBusy,
		} {
			if _, err := m.Lock(ctx, "k", distlock.Wait(2*time.Second)); !errors.Is(err, want) {
				t.Errorf("%v: got %v, want %v", ctx, err, want)
			}
		}
	})
}

func TestTryLockAllTakesAllKeysOrNone(t *testing.T) {
	withThree(t, func(t *testing.T, c *distlocktest.Cluster) {
		b := lock(t, c.Member(0), "b")
		_, err := c.Member(1).TryLockAll(t.Context(), []string{"c", "b", "a"})
		wantErr(t, err, distlock.ErrHeld)
		wantPhrase(t, err, `"b": held by`, true)
		wantErr(t, b.Unlock(t.Context()), nil)
		all, err := c.Member(2).TryLockAll(t.Context(), []string{"c", "b", "a"})
		wantErr(t, err, nil)
		for _, key := range []string{"a", "b", "c"} {
			wantErr(t, c.Member(0).CheckFence(t.Context(), key, all.Fence()), nil)
		}
	})
}

func TestDefaultsApplyWhereTheyFit(t *testing.T) {
	defaults := func(_ int, cfg *distlock.Config) {
		cfg.Defaults = []distlock.LockOption{distlock.Wait(time.Second), distlock.TTL(5 * time.Second), distlock.Caller(), distlock.AsyncUnlock()}
	}
	withThree(t, func(t *testing.T, c *distlocktest.Cluster) {
		m := c.Member(0)
		plain := lock(t, m, "plain")
		longer := lock(t, m, "longer", distlock.TTL(time.Hour))
		detached := lock(t, m, "detached", distlock.Detached(time.Hour))
		job := make(chan context.Context, 2)
		go func() {
			_ = m.RunSingleton(t.Context(), "plain", func(ctx context.Context) error {
				job <- ctx
				return untilTheEnd(ctx, 0)
			})
		}()
		for want, opts := range map[time.Duration][]distlock.LockOption{time.Second: nil, 12 * time.Second: {distlock.Wait(12 * time.Second)}} {
			began := time.Now()
			err := m.Do(t.Context(), "longer", untilTheEnd, opts...)
			wantPhrase(t, err, "taken at distlocktest/helpers_test.go:", true)
			wantPhrase(t, err, " from distlocktest/handlers_test.go:", true)
			if took := time.Since(began); took != want {
				t.Errorf("Do has waited for %s, want %s", took, want)
			}
		}
		wantErr(t, plain.Err(), distlock.ErrExpired)
		wantErr(t, errors.Join(longer.Err(), detached.Err(), (<-job).Err()), nil)
		c.Cut(0)
		wantErr(t, longer.Unlock(within(t, time.Millisecond)), nil)
	}, defaults)
}

func TestDefaultsRefuseOtherOptions(t *testing.T) {
	for phrase, option := range map[string]distlock.LockOption{
		"Shared": distlock.Shared(), "Limit": distlock.Limit(2), "Detached": distlock.Detached(time.Hour), "nil": nil,
		"Cooldown": distlock.Cooldown(time.Second), "Value": distlock.Value([]byte("v")), "Wait 0s": distlock.Wait(0),
	} {
		_, err := distlock.Start(distlock.Config{Bind: "127.0.0.1:0", Expect: 1, Defaults: []distlock.LockOption{option}})
		wantErr(t, err, distlock.ErrInvalid)
		wantPhrase(t, err, "Config.Defaults", true)
		wantPhrase(t, err, phrase, true)
	}
}
