package cluster_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/internal/testkit/testhook"
)

// These tests check the behavior that the doc comments of Lock and Locker promise.

// pair starts three members. It returns a context for the test and two of the members.
func pair(t *testing.T, opts ...func(int, *distlock.Config)) (ctx context.Context, a, b *distlock.Cluster) {
	t.Helper()
	ms := newMembers(t, 3, opts...)
	return testContext(t, 60*time.Second), ms.all[0], ms.all[1]
}

// alone starts a cluster of one member.
func alone(t *testing.T, env testhook.Environment) (context.Context, *distlock.Cluster) {
	t.Helper()
	c, err := joinIn(t, distlock.Config{Bind: freePorts(t, 1)[0], Expect: 1, Logger: testLogger(t)}, env)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return testContext(t, 60*time.Second), c
}

func ended(ctx context.Context) context.Context {
	ctx, cancel := context.WithCancel(ctx)
	cancel()
	return ctx
}

// wantHeld checks that both the holder and c consider l held.
func wantHeld(t *testing.T, ctx context.Context, c *distlock.Cluster, l *distlock.Lock) {
	t.Helper()
	select {
	case <-l.Done():
		t.Errorf("Done of %q is closed: %v", l.Key(), l.Err())
	default:
	}
	if l.Err() != nil {
		t.Errorf("Err of %q is %v", l.Key(), l.Err())
	}
	if err := c.CheckFence(ctx, l.Key(), l.Fence()); err != nil {
		t.Error(err)
	}
}

func TestUnlock(t *testing.T) {
	runVirtual(t, "twice", func(t *testing.T) {
		ctx, a, b := pair(t, oneVoter)
		l := mustLock(t, ctx, a, "twice")
		for range 3 {
			mustUnlock(t, ctx, l)
			wantDone(t, l, distlock.ErrUnlocked)
		}
		if err := l.Unlock(ended(ctx)); err != nil { // the release is already complete
			t.Errorf("a later Unlock with a context that has ended: %v", err)
		}
		next := mustLock(t, ctx, b, "twice")
		mustUnlock(t, ctx, l) // succeeds and does not affect the next grant
		wantHeld(t, ctx, a, next)
	})
	runVirtual(t, "of a lost lock", func(t *testing.T) {
		ctx, a, b := pair(t, oneVoter)
		l := mustLock(t, ctx, a, "lost")
		if err := b.ForceUnlock(ctx, "lost"); err != nil {
			t.Fatal(err)
		}
		wantDone(t, l, distlock.ErrForced)
		next := mustLock(t, ctx, b, "lost")
		for range 2 {
			err := l.Unlock(ctx)
			fixture.WantError(t, "Unlock", err, distlock.ErrNotHeld, `"lost"`)
			fixture.WantError(t, "Unlock", err, distlock.ErrForced)
			if errors.Is(err, distlock.ErrUnlocked) {
				t.Errorf("the error matches ErrUnlocked: %v", err)
			}
		}
		wantHeld(t, ctx, a, next)
	})
	runVirtual(t, "with a context that has ended", func(t *testing.T) {
		ctx, a, b := pair(t, oneVoter)
		l := mustLock(t, ctx, a, "late")
		err := l.Unlock(ended(ctx))
		wantDone(t, l, distlock.ErrUnlocked)
		if err != nil { // the release continues, and a later Unlock waits for it
			fixture.WantError(t, "Unlock", err, context.Canceled, `"late"`)
			if errors.Is(err, distlock.ErrNotHeld) || errors.Is(err, distlock.ErrNoQuorum) {
				t.Errorf("wrong error for a held lock in a cluster with a leader: %v", err)
			}
		}
		mustUnlock(t, ctx, l)
		if err := b.CheckFence(ctx, "late", l.Fence()); !errors.Is(err, distlock.ErrStaleFence) {
			t.Errorf("after Unlock: %v", err)
		}
	})
	runVirtual(t, "many at once", func(t *testing.T) {
		ctx, a, _ := pair(t, oneVoter)
		l := mustLock(t, ctx, a, "many")
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				if err := l.Unlock(ctx); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		wantDone(t, l, distlock.ErrUnlocked)
	})
}

func TestDo(t *testing.T) {
	errOwn := errors.New("the caller's own")
	free := func(t *testing.T, ctx context.Context, b *distlock.Cluster, key string) {
		t.Helper()
		l, err := b.TryLock(ctx, key)
		if err != nil {
			t.Errorf("after Do: %v", err)
			return
		}
		mustUnlock(t, ctx, l)
	}
	runVirtual(t, "runs under the lock", func(t *testing.T) {
		ctx, a, b := pair(t)
		type value struct{}
		deadline := time.Now().Add(time.Hour)
		parent, cancel := context.WithDeadline(context.WithValue(ctx, value{}, 42), deadline)
		defer cancel()
		want, _ := parent.Deadline()
		err := a.Do(parent, "do", func(under context.Context, fence distlock.Fence) error {
			if got, ok := distlock.FenceFrom(under); !ok || got != fence || fence == 0 {
				t.Errorf("fence %d, in the context %d, %v", fence, got, ok)
			}
			if got, ok := under.Deadline(); !ok || !got.Equal(want) {
				t.Errorf("deadline %v, %v", got, ok)
			}
			if under.Value(value{}) != 42 {
				t.Error("the parent's values are gone")
			}
			if err := b.CheckFence(ctx, "do", fence); err != nil {
				t.Error(err)
			}
			if _, err := b.TryLock(ctx, "do"); !errors.Is(err, distlock.ErrHeld) {
				t.Errorf("in the middle of Do: %v", err)
			}
			if _, err := a.Lock(under, "do"); !errors.Is(err, distlock.ErrDeadlock) {
				t.Errorf("asked for again: %v", err)
			}
			return errOwn
		})
		if err != errOwn {
			t.Errorf("Do: %v; want fn's error as it is", err)
		}
		free(t, ctx, b, "do")
	})
	runVirtual(t, "panic", func(t *testing.T) {
		ctx, a, b := pair(t)
		func() {
			defer func() {
				if p := recover(); p != errOwn {
					t.Errorf("recovered %v", p)
				}
			}()
			_ = a.Do(ctx, "panic", func(context.Context, distlock.Fence) error { panic(errOwn) })
			t.Error("Do returned")
		}()
		free(t, ctx, b, "panic")
	})
	runVirtual(t, "Goexit", func(t *testing.T) {
		ctx, a, b := pair(t)
		gone := make(chan struct{})
		go func() {
			defer close(gone)
			_ = a.Do(ctx, "goexit", func(context.Context, distlock.Fence) error {
				(&testing.T{}).FailNow() // calls runtime.Goexit
				return nil
			})
		}()
		<-gone
		free(t, ctx, b, "goexit")
	})
	runVirtual(t, "loss in the middle", func(t *testing.T) {
		ctx, a, b := pair(t)
		forced := make(chan error, 1)
		err := a.Do(ctx, "lost", func(under context.Context, fence distlock.Fence) error {
			go func() { forced <- b.ForceUnlock(ctx, "lost") }()
			<-under.Done()
			if cause := context.Cause(under); !errors.Is(cause, distlock.ErrForced) {
				t.Errorf("cause %v", cause)
			}
			if !errors.Is(under.Err(), context.Canceled) {
				t.Errorf("the context's error: %v", under.Err())
			}
			return errOwn
		})
		for _, want := range []error{errOwn, distlock.ErrNotHeld, distlock.ErrForced} {
			fixture.WantError(t, "Do", err, want, `"lost"`)
		}
		if err := <-forced; err != nil {
			t.Error(err)
		}
		free(t, ctx, b, "lost")
	})
	runVirtual(t, "release after fn", func(t *testing.T) {
		ctx, a, b := pair(t)
		parent, cancel := context.WithCancel(ctx)
		err := a.Do(parent, "kept", func(under context.Context, fence distlock.Fence) error {
			cancel()
			<-under.Done()
			if err := b.CheckFence(ctx, "kept", fence); err != nil { // held while fn runs
				t.Error(err)
			}
			return under.Err()
		})
		if err != context.Canceled { // the unlock still waits for its commit and adds no error
			t.Errorf("Do whose context was cancelled: %v", err)
		}
		free(t, ctx, b, "kept")
	})
	runVirtual(t, "not locked", func(t *testing.T) {
		ctx, a, _ := pair(t)
		err := a.Do(ended(ctx), "never", func(context.Context, distlock.Fence) error {
			t.Error("fn ran without the lock")
			return nil
		})
		fixture.WantError(t, "Do", err, context.Canceled, `"never"`)
	})
}

func TestContext(t *testing.T) { virtual(t, testLockContext) }

func testLockContext(t *testing.T) {
	ctx, a, b := pair(t)
	type value struct{}
	parent, cancelParent := context.WithCancelCause(context.WithValue(ctx, value{}, "v"))
	l := mustLock(t, ctx, a, "k")
	under := l.Context(parent)
	if got, ok := distlock.FenceFrom(under); !ok || got != l.Fence() {
		t.Errorf("fence %d, %v; want %d", got, ok, l.Fence())
	}
	if under.Value(value{}) != "v" {
		t.Error("the parent's values are gone")
	}
	if got, ok := under.Deadline(); !ok {
		t.Errorf("the parent's deadline is gone: %v", got)
	}
	inner := mustLock(t, under, a, "inner")
	both := inner.Context(under)
	if got, _ := distlock.FenceFrom(both); got != inner.Fence() {
		t.Errorf("fence %d; want the innermost, %d", got, inner.Fence())
	}
	mustUnlock(t, ctx, inner)
	<-both.Done()
	if !errors.Is(context.Cause(both), distlock.ErrUnlocked) || under.Err() != nil {
		t.Errorf("the inner one ended by %v, the outer one by %v", context.Cause(both), context.Cause(under))
	}
	if err := b.ForceUnlock(ctx, "k"); err != nil {
		t.Fatal(err)
	}
	<-under.Done()
	if cause := context.Cause(under); !errors.Is(cause, distlock.ErrForced) || cause != l.Err() {
		t.Errorf("cause %v; want %v", cause, l.Err())
	}
	if late := l.Context(parent); late.Err() == nil || !errors.Is(context.Cause(late), distlock.ErrForced) {
		t.Errorf("context of an ended lock: %v, cause %v", late.Err(), context.Cause(late))
	}
	l = mustLock(t, ctx, a, "k")
	under = l.Context(parent)
	why := errors.New("the parent's reason")
	cancelParent(why)
	<-under.Done()
	if context.Cause(under) != why {
		t.Errorf("cause %v; want the parent's", context.Cause(under))
	}
	wantHeld(t, ctx, b, l) // the lock outlives the context
}

func TestOwners(t *testing.T) { virtual(t, testOwners) }

func testOwners(t *testing.T) {
	ctx, a, b := pair(t)
	l := mustLock(t, ctx, a, "k")
	under := l.Context(ctx)
	_, err := a.Lock(under, "k")
	fixture.WantError(t, "Lock", err, distlock.ErrDeadlock, `"k"`, fmt.Sprint(l.Fence()))
	_, err = a.TryLock(under, "k")
	fixture.WantError(t, "TryLock", err, distlock.ErrHeld, `"k"`)
	if errors.Is(err, distlock.ErrDeadlock) {
		t.Errorf("TryLock does not wait, but reports a deadlock: %v", err)
	}
	type something struct{}
	deeper := mustLock(t, under, a, "deeper").Context(context.WithValue(under, something{}, ""))
	for _, key := range []string{"k", "deeper"} { // not only the innermost key
		if _, err := a.Lock(deeper, key); !errors.Is(err, distlock.ErrDeadlock) {
			t.Errorf("%q asked for again: %v", key, err)
		}
	}
	short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	if _, err := a.Lock(short, "k"); !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, distlock.ErrDeadlock) {
		t.Errorf("a context that carries no owner: %v", err)
	}
	if _, err := b.TryLock(l.Context(ctx), "k"); !errors.Is(err, distlock.ErrHeld) {
		t.Errorf("on another member: %v", err)
	}
	mustUnlock(t, ctx, l)
	again := mustLock(t, context.WithoutCancel(under), a, "k") // the key is free, so no cycle forms
	mustUnlock(t, ctx, again)
}

// A call whose context has ended sends nothing and fails at once.
func TestContextThatHasEnded(t *testing.T) { virtual(t, testContextThatHasEnded) }

func testContextThatHasEnded(t *testing.T) {
	ctx, a, b := pair(t, oneVoter)
	held := mustLock(t, ctx, b, "held")
	over := ended(ctx)
	late, cancel := context.WithDeadline(ctx, time.Now().Add(-time.Second))
	defer cancel()
	for name, call := range map[string]func(context.Context) error{
		"Lock":        func(ctx context.Context) error { _, err := a.Lock(ctx, "free"); return err },
		"Lock held":   func(ctx context.Context) error { _, err := a.Lock(ctx, "held"); return err },
		"TryLock":     func(ctx context.Context) error { _, err := a.TryLock(ctx, "free"); return err },
		"Do":          func(ctx context.Context) error { return a.Do(ctx, "free", nil) },
		"Locks":       func(ctx context.Context) error { _, err := a.Locks(ctx, ""); return err },
		"CheckFence":  func(ctx context.Context) error { return a.CheckFence(ctx, "held", held.Fence()) },
		"ForceUnlock": func(ctx context.Context) error { return a.ForceUnlock(ctx, "held") },
	} {
		for want, over := range map[error]context.Context{context.Canceled: over, context.DeadlineExceeded: late} {
			began := time.Now()
			err := call(over)
			if !errors.Is(err, want) || errors.Is(err, distlock.ErrNoQuorum) {
				t.Errorf("%s: %v; want an error that matches only %v", name, err, want)
			}
			if took := time.Since(began); took > 0 {
				t.Errorf("%s took %s", name, took)
			}
		}
	}
	wantHeld(t, ctx, a, held)
	if infos, err := a.Locks(ctx, ""); err != nil || len(infos) != 1 {
		t.Errorf("left behind: %+v, %v", infos, err)
	}
}

// Every error about a key names the key.
func TestErrorsNameTheKey(t *testing.T) { virtual(t, testErrorsNameTheKey) }

func testErrorsNameTheKey(t *testing.T) {
	ctx, a, b := pair(t)
	const key = "sku-42"
	l := mustLock(t, ctx, a, key)
	short, cancel := context.WithTimeout(ctx, 20*time.Millisecond)
	defer cancel()
	_, waited := b.Lock(short, key)
	_, try := b.TryLock(ctx, key)
	_, again := a.Lock(l.Context(ctx), key)
	_, option := a.Lock(ctx, key, distlock.Limit(3))
	_, nonsense := a.Lock(ctx, key, distlock.TTL(-1))
	mustUnlock(t, ctx, l)
	for what, err := range map[string]error{
		"a wait": waited, "TryLock": try, "deadlock": again, "an option": option, "nonsense": nonsense,
		"a stale fence": a.CheckFence(ctx, key, l.Fence()), "a fence of 0": a.CheckFence(ctx, key, 0),
		"force": a.ForceUnlock(ctx, key),
	} {
		if err == nil || !strings.Contains(err.Error(), `"`+key+`"`) {
			t.Errorf("%s: got error %v, want one that names %q", what, err, key)
		}
	}
}

func TestInvalidKeysAreRejected(t *testing.T) { virtual(t, testInvalidKeysAreRejected) }

func testInvalidKeysAreRejected(t *testing.T) {
	ctx, c := alone(t, testhook.Machine())
	long := strings.Repeat("k", 1025)
	for what, call := range map[string]func(key string) error{
		"Lock":        func(key string) error { _, err := c.Lock(ctx, key); return err },
		"TryLock":     func(key string) error { _, err := c.TryLock(ctx, key); return err },
		"Do":          func(key string) error { return c.Do(ctx, key, nil) },
		"CheckFence":  func(key string) error { return c.CheckFence(ctx, key, 7) },
		"ForceUnlock": func(key string) error { return c.ForceUnlock(ctx, key) },
	} {
		fixture.WantError(t, what, call(""), distlock.ErrInvalid, "empty")
		fixture.WantError(t, what, call(long), distlock.ErrLimit, "1025 bytes", "at most 1024", "hash")
	}
	for _, key := range []string{"\x00", "\xff\xfe", long[:1024], "ключ"} {
		mustUnlock(t, ctx, mustLock(t, ctx, c, key))
	}
}

// Reform is refused while a leader is known, and changes nothing then.
func TestReformIsRejectedWithALeader(t *testing.T) { virtual(t, testReformIsRejectedWithALeader) }

func testReformIsRejectedWithALeader(t *testing.T) {
	ctx, c := alone(t, testhook.Machine())
	l := mustLock(t, ctx, c, "k")
	if err := c.Reform(ctx); err == nil || !strings.Contains(err.Error(), "has a leader") {
		t.Errorf("Reform: %v", err)
	}
	wantHeld(t, ctx, c, l)
	c.Close()
	fixture.WantError(t, "Reform after Close", c.Reform(ctx), distlock.ErrClosed)
}

// After Close, Leave or a failure, all methods except Status, Done, Err and Close return ErrClosed
// at once.
func TestStoppedClusterSaysSo(t *testing.T) {
	for how, stop := range map[string]func(context.Context, *distlock.Cluster, *testhook.Disk) error{
		"Close": func(_ context.Context, c *distlock.Cluster, _ *testhook.Disk) error { return c.Close() },
		"Leave": func(ctx context.Context, c *distlock.Cluster, _ *testhook.Disk) error { return c.Leave(ctx) },
		"failure": func(ctx context.Context, c *distlock.Cluster, d *testhook.Disk) error {
			d.FailFrom(1)
			lockUntilItStops(ctx, c)
			return nil
		},
	} {
		runVirtual(t, how, func(t *testing.T) {
			d := &testhook.Disk{}
			ctx, c := alone(t, d.Under(testhook.Machine()))
			l := mustLock(t, ctx, c, "k")
			under := l.Context(ctx)
			if how == "Leave" { // Leave would wait for the lock
				mustUnlock(t, ctx, l)
			}
			if err := stop(ctx, c, d); err != nil {
				t.Fatal(err)
			}
			<-c.Done()
			why, leaving := distlock.ErrClosed, distlock.ErrClosed
			if how == "Leave" {
				why, leaving = distlock.ErrUnlocked, distlock.ErrLeaving
			}
			wantDone(t, l, why)
			if cause := context.Cause(testhook.Inspect(c).Leaving); !errors.Is(cause, leaving) {
				t.Errorf("the Cluster left by %v", cause)
			}
			<-under.Done()
			if !errors.Is(context.Cause(under), why) {
				t.Errorf("the lock's context ended by %v", context.Cause(under))
			}
			for name, call := range map[string]func() error{
				"Lock":        func() error { _, err := c.Lock(ctx, "k"); return err },
				"Lock nokey":  func() error { _, err := c.Lock(ctx, ""); return err },
				"Lock shared": func() error { _, err := c.Lock(ctx, "k", distlock.Shared()); return err },
				"Lock ended":  func() error { _, err := c.Lock(ended(ctx), "k"); return err },
				"TryLock":     func() error { _, err := c.TryLock(ctx, "k"); return err },
				"LockAll":     func() error { _, err := c.LockAll(ctx, []string{"k"}); return err },
				"Do":          func() error { return c.Do(ctx, "k", nil) },
				"Locks":       func() error { _, err := c.Locks(ctx, ""); return err },
				"Stats":       func() error { _, err := c.Stats(ctx); return err },
				"CheckFence":  func() error { return c.CheckFence(ctx, "k", l.Fence()) },
				"ForceUnlock": func() error { return c.ForceUnlock(ctx, "k") },
				"Leave":       func() error { return c.Leave(ctx) },
				"Err":         c.Err,
			} {
				began := time.Now()
				fixture.WantError(t, name, call(), distlock.ErrClosed)
				if took := time.Since(began); took > 0 {
					t.Errorf("%s took %s", name, took)
				}
			}
			for range 2 {
				if err := c.Close(); err != nil {
					t.Errorf("Close again: %v", err)
				}
			}
			if s := c.Status(); s.Ready || s.Name == "" || s.Addr == "" {
				t.Errorf("status of a stopped Cluster: %+v", s)
			}
			err := l.Unlock(ctx)
			if how == "Leave" {
				if err != nil {
					t.Errorf("Unlock again: %v", err)
				}
			} else {
				fixture.WantError(t, "Unlock", err, distlock.ErrNotHeld)
				fixture.WantError(t, "Unlock", err, distlock.ErrClosed)
			}
		})
	}
}

// A leaving Cluster rejects new locks and serves all other calls.
func TestLeaving(t *testing.T) { virtual(t, testLeaving) }

func testLeaving(t *testing.T) {
	ctx, a, b := pair(t)
	held := mustLock(t, ctx, a, "held")
	under := held.Context(ctx)
	waits := make(chan error, 1)
	mine := mustLock(t, ctx, b, "b's")
	left := make(chan error, 1)
	go func() { left <- a.Leave(ctx) }()
	<-testhook.Inspect(a).Leaving.Done()
	eventually(t, ctx, "new locks are refused", func() bool {
		l, err := a.TryLock(ctx, "new")
		if err == nil {
			mustUnlock(t, ctx, l)
		}
		return errors.Is(err, distlock.ErrLeaving)
	})
	_, err := a.Lock(ctx, "new")
	fixture.WantError(t, "Lock", err, distlock.ErrLeaving, `"new"`)
	if err := a.Do(under, "new", func(context.Context, distlock.Fence) error { return nil }); err != nil {
		t.Errorf("Do under a lock that is held: %v", err)
	}
	if s := a.Status(); s.Ready {
		t.Error("ready to take locks while it leaves")
	}
	wantHeld(t, ctx, a, held) // reads are served too
	short, cancel := context.WithTimeout(ctx, 20*time.Millisecond)
	defer cancel()
	if err := a.Leave(short); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a second Leave that waits for the first: %v", err)
	}
	go func() { waits <- a.Leave(ctx) }()
	mustUnlock(t, ctx, held)
	for _, ch := range []chan error{left, waits} {
		if err := <-ch; err != nil && !errors.Is(err, distlock.ErrClosed) {
			t.Errorf("Leave() = %v, want nil or ErrClosed", err)
		}
	}
	wantHeld(t, ctx, b, mine)
	mustUnlock(t, ctx, mustLock(t, ctx, b, "held"))
}

// JoinContext's context bounds only the joining.
func TestJoinContextBoundsTheJoiningOnly(t *testing.T) {
	virtual(t, testJoinContextBoundsTheJoiningOnly)
}

func testJoinContextBoundsTheJoiningOnly(t *testing.T) {
	const ttl = fixture.MinSessionTTL
	joining, cancel := context.WithCancel(t.Context())
	cfg := distlock.Config{Bind: freePorts(t, 1)[0], Expect: 1, SessionTTL: ttl}
	c, err := joinUntil(t, joining, cfg, testhook.Machine())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx := testContext(t, 30*time.Second)
	l := mustLock(t, ctx, c, "k")
	cancel()
	beyond := time.NewTimer(2 * ttl) // a session without renewals expires by then
	defer beyond.Stop()
	select {
	case <-c.Done():
		t.Fatalf("got cluster error %v, want it still running", c.Err())
	case <-l.Done():
		t.Fatalf("got lock error %v, want it still held", l.Err())
	case <-beyond.C:
	}
	mustUnlock(t, ctx, l)
	mustUnlock(t, ctx, mustLock(t, ctx, c, "k"))
}

func TestHandler(t *testing.T) { virtual(t, testHandler) }

func testHandler(t *testing.T) {
	ms := newMembers(t, 3)
	ctx := testContext(t, 60*time.Second)
	a := ms.all[0]
	get := func(path string) (int, string, string) {
		t.Helper()
		r := httptest.NewRecorder()
		a.Handler().ServeHTTP(r, httptest.NewRequest(http.MethodGet, path, nil))
		return r.Code, r.Header().Get("Content-Type"), r.Body.String()
	}
	want := func(path string, code int, phrases string) {
		t.Helper()
		if got, _, body := get(path); got != code || !strings.Contains(body, phrases) {
			t.Errorf("%s answers %d %q; want %d with %q", path, got, body, code, phrases)
		}
	}
	eventually(t, ctx, "it sees all", func() bool { return len(a.Status().Members) == 3 && a.Status().Leader != "" })
	want("/livez", 200, "ok")
	eventually(t, ctx, "it is ready: its role stands", func() bool { code, _, body := get("/readyz"); return code == 200 && strings.Contains(body, "ok") })
	want("/", 200, "answered by m0")
	want("/nowhere", 404, "")
	code, kind, body := get("/status")
	var s distlock.Status
	if err := json.Unmarshal([]byte(body), &s); err != nil || code != 200 || kind != "application/json" {
		t.Fatalf("/status answers %d %s %q: %v", code, kind, body, err)
	}
	if s.Name != "m0" || s.Addr != ms.configs[0].Bind || s.Leader == "" || !s.Ready || len(s.Members) != 3 || s.Role == "" {
		t.Errorf("/status tells %+v", s)
	}
	post := httptest.NewRecorder()
	a.Handler().ServeHTTP(post, httptest.NewRequest(http.MethodPost, "/status", nil))
	if post.Code != http.StatusMethodNotAllowed {
		t.Errorf("POST is answered with %d", post.Code)
	}
	held := mustLock(t, ctx, a, "k")
	left := make(chan error, 1)
	go func() { left <- a.Leave(ctx) }()
	<-testhook.Inspect(a).Leaving.Done()
	want("/livez", 200, "ok") // the process is live while it still holds locks
	want("/readyz", 503, "leaving")
	mustUnlock(t, ctx, held)
	<-left
	want("/livez", 503, "closed")
	want("/readyz", 503, "closed")
	if code, _, _ := get("/status"); code != 200 {
		t.Errorf("/status of a stopped Cluster answers %d", code)
	}
	ms.crash(1)
	last := httptest.NewRecorder()
	eventually(t, ctx, "the last one is not ready", func() bool {
		last = httptest.NewRecorder()
		ms.all[2].Handler().ServeHTTP(last, httptest.NewRequest(http.MethodGet, "/readyz", nil))
		return last.Code == 503
	})
	if !strings.Contains(last.Body.String(), distlock.ErrNoQuorum.Error()) {
		t.Errorf("/readyz without a majority: %q", last.Body)
	}
}

// A read on any member sees every acknowledged write, although followers apply entries late.
func TestReadsSeeWhatWasAnswered(t *testing.T) { virtual(t, testReadsSeeWhatWasAnswered) }

func testReadsSeeWhatWasAnswered(t *testing.T) {
	ms := newMembers(t, 3)
	ctx := testContext(t, 60*time.Second)
	for i := range 30 {
		a, b := ms.all[i%3], ms.all[(i+1)%3]
		l := mustLock(t, ctx, a, "k")
		wantHeld(t, ctx, b, l)
		if infos, err := b.Locks(ctx, "k"); err != nil || len(infos) != 1 || infos[0].Holders[0].Fence != l.Fence() {
			t.Fatalf("round %d: after Lock: %+v, %v", i, infos, err)
		}
		mustUnlock(t, ctx, l)
		if err := b.CheckFence(ctx, "k", l.Fence()); !errors.Is(err, distlock.ErrStaleFence) {
			t.Fatalf("round %d: after Unlock: %v", i, err)
		}
		if infos, err := b.Locks(ctx, ""); err != nil || len(infos) != 0 {
			t.Fatalf("round %d: after Unlock: %+v, %v", i, infos, err)
		}
	}
}

// The fence travels from Do to a guarded HTTP handler. After a request of the newer holder, the
// handler rejects the older holder.
func TestFenceTravels(t *testing.T) {
	t.Parallel()
	ms := newMembers(t, 1)
	ctx := testContext(t, hangLimit)
	warehouse := httptest.NewServer(distlock.RequireFence(distlock.NewGuard(), nil, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(204) })))
	defer warehouse.Close()
	client := &http.Client{Transport: distlock.FenceTransport{}}
	defer client.CloseIdleConnections()
	post := func(ctx context.Context) int {
		t.Helper()
		r, err := http.NewRequestWithContext(ctx, http.MethodPost, warehouse.URL+"/stock/sku-42", nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		return resp.StatusCode
	}
	var old context.Context
	for range 2 {
		if err := ms.all[0].Do(ctx, "sku-42", func(held context.Context, _ distlock.Fence) error {
			if code := post(held); code != 204 {
				t.Errorf("the holder is answered %d", code)
			}
			if old == nil {
				old = context.WithoutCancel(held) // like a process paused past the end of its lock
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
	}
	if code := post(old); code != http.StatusPreconditionFailed {
		t.Errorf("the earlier holder is answered %d", code)
	}
	if code := post(ctx); code != http.StatusPreconditionRequired {
		t.Errorf("without a lock the answer is %d", code)
	}
}
