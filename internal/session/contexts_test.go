package session

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

type (
	valueKey struct{}
	otherKey struct{}
)

// A lock can be held for weeks and give each of many jobs a context. A job's context ends with the
// job.
func TestContextsOfALongLockCostNothing(t *testing.T) {
	m, _ := openInstant(t, time.Minute)
	g := mustLock(t, m, "k")
	goroutines := runtime.NumGoroutine()
	heap := heapInUse()
	for range 20_000 {
		parent, cancel := context.WithCancel(context.WithValue(bg, valueKey{}, make([]byte, 4096)))
		g.Context(parent)
		cancel()
	}
	if n := runtime.NumGoroutine() - goroutines; n > 100 {
		t.Errorf("%d goroutines were started", n)
	}
	if n := heapInUse() - heap; n > 8<<20 {
		t.Errorf("%d bytes are kept", n)
	}
	_ = g.Release(bg)
}

func heapInUse() int64 {
	runtime.GC()
	var s runtime.MemStats
	runtime.ReadMemStats(&s)
	return int64(s.HeapAlloc)
}

// However a lock ends, its contexts and their children must end before the next holder is granted
// the key.
func TestContextsEndBeforeTheNextGrant(t *testing.T) {
	ends := map[string]struct {
		end   func(c *cluster, a, b *Manager, g *Grant)
		cause error
	}{
		"unlock":       {func(_ *cluster, _, _ *Manager, g *Grant) { _ = g.Release(bg) }, base.ErrUnlocked},
		"force unlock": {func(_ *cluster, _, b *Manager, _ *Grant) { _ = b.Force(bg, "k") }, base.ErrForced},
		"release":      {func(_ *cluster, _, b *Manager, g *Grant) { _ = b.Release(bg, g.Handle()) }, base.ErrUnlocked},
		"adopt": {func(_ *cluster, _, b *Manager, g *Grant) {
			if adopted, err := b.Adopt(bg, g.Handle(), nil); err == nil {
				_ = adopted.Release(bg)
			}
		}, base.ErrMoved},
		"expiry":       {func(_ *cluster, _, _ *Manager, g *Grant) { _ = g.Extend(bg, time.Second) }, base.ErrExpired},
		"lost session": {func(c *cluster, a, _ *Manager, _ *Grant) { time.AfterFunc(2*ttl, c.partition(a)) }, base.ErrSessionLost},
		"leaving":      {func(_ *cluster, a, _ *Manager, _ *Grant) { _ = a.CloseSession(bg); a.Close() }, base.ErrClosed},
	}
	for name, how := range ends {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, c *cluster) {
				a, b := c.member("a", ttl), c.member("b", ttl)
				defer a.Close()
				defer b.Close()
				g := mustLock(t, a, "k")
				all := []context.Context{g.Context(bg)}
				for range 300 {
					parent, cancel := context.WithCancel(bg)
					defer cancel()
					child, cancel := context.WithTimeout(g.Context(parent), time.Hour)
					defer cancel()
					all = append(all, child)
				}
				open := 0
				look := func() {
					for _, ctx := range all {
						if ctx.Err() == nil {
							open++
						}
					}
				}
				c.mu.Lock()
				c.granting = func(string, uint64, uint64) { look() }
				c.moving = func(uint64) { look() }
				c.mu.Unlock()
				var next sync.WaitGroup
				next.Go(func() { _ = mustLock(t, b, "k").Release(bg) })
				synctest.Wait()
				how.end(c, a, b, g)
				next.Wait()
				if open > 0 {
					t.Errorf("%d of %d contexts had not ended", open, len(all))
				}
				for _, ctx := range all {
					if cause := context.Cause(ctx); !errors.Is(cause, how.cause) || !errors.Is(ctx.Err(), context.Canceled) {
						t.Fatalf("a context ended with %v, cause %v; want %v", ctx.Err(), cause, how.cause)
					}
				}
			})
		})
	}
}

// A context of a lock differs from its parent only in that it ends with the lock too.
func TestContextOfAGrantFollowsItsParent(t *testing.T) {
	m, _ := openInstant(t, time.Minute)
	g := mustLock(t, m, "k")
	why := errors.New("the parent's reason")
	parent, cancel := context.WithCancelCause(context.WithValue(bg, valueKey{}, 1))
	late, cancelLate := context.WithDeadline(parent, time.Now().Add(-time.Second))
	defer cancelLate()
	if ctx := g.Context(late); ctx.Err() != context.DeadlineExceeded {
		t.Error("context whose parent's deadline has passed:", ctx.Err())
	}
	for _, why := range []error{errors.New("one reason"), errors.New("another reason")} {
		ended, cancel := context.WithCancelCause(bg)
		cancel(why)
		if cause := context.Cause(g.Context(ended)); cause != why {
			t.Errorf("context whose parent ended with %v: cause %v", why, cause)
		}
	}
	timed, cancelTimed := context.WithTimeout(parent, time.Hour)
	defer cancelTimed()
	first, second := g.Context(parent), g.Context(context.WithValue(timed, valueKey{}, 2))
	child, cancelChild := context.WithCancel(context.WithValue(second, otherKey{}, 3))
	defer cancelChild()
	if _, ok := first.Deadline(); ok || first.Value(valueKey{}) != 1 {
		t.Error("the first has the second's deadline or value")
	}
	if _, ok := second.Deadline(); !ok || second.Value(valueKey{}) != 2 || child.Value(valueKey{}) != 2 {
		t.Error("the second lacks its parent's deadline or value")
	}
	separate := g.Context(context.WithoutCancel(parent))
	cancel(why) // the children of parent have ended when cancel returns
	for _, ctx := range []context.Context{first, second, child} {
		if ctx.Err() != context.Canceled || context.Cause(ctx) != why {
			t.Errorf("ended with %v, cause %v", ctx.Err(), context.Cause(ctx))
		}
	}
	if separate.Err() != nil || context.Cause(separate) != nil || separate.Value(valueKey{}) != 1 {
		t.Error("a context without a parent that ends:", separate.Err())
	}
	_ = g.Release(bg)
	if separate.Err() != context.Canceled || context.Cause(separate) != base.ErrUnlocked {
		t.Error("after the release:", separate.Err(), context.Cause(separate))
	}
	if ctx := g.Context(bg); context.Cause(ctx) != base.ErrUnlocked {
		t.Error("context of a released lock:", context.Cause(ctx))
	}
}

// Contexts are made while their parents and their lock end.
func TestContextsRace(t *testing.T) {
	m, _ := openInstant(t, time.Minute)
	for range 200 {
		g := mustLock(t, m, "k")
		var wg sync.WaitGroup
		for range 4 {
			parent, cancel := context.WithCancel(bg)
			for range 2 {
				wg.Go(func() {
					ctx := g.Context(parent)
					<-ctx.Done()
					if context.Cause(ctx) == nil {
						t.Error("a context ended without a cause")
					}
				})
			}
			wg.Go(cancel)
			wg.Go(func() { <-g.Context(bg).Done() })
		}
		wg.Go(func() { _ = g.Release(bg) })
		wg.Wait()
	}
}

// EndContexts ends the contexts of all locks that were requested before, and no others.
func TestEndContexts(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		a := c.member("a", ttl)
		defer a.Close()
		g, lost := mustLock(t, a, "k"), mustLock(t, a, "lost")
		before := g.Context(bg)
		waited := make(chan *Grant)
		go func() { waited <- mustLock(t, a, "k") }()
		synctest.Wait()
		_ = lost.Release(bg)
		a.EndContexts(base.ErrLeaving)
		if g.Err() != nil {
			t.Error("the lock ended too:", g.Err())
		}
		after := g.Context(bg)
		later := mustLock(t, a, "later").Context(bg)
		_ = g.Release(bg)
		for name, c := range map[string]struct {
			ctx  context.Context
			want error
		}{
			"made before":                {before, base.ErrLeaving},
			"made after":                 {after, base.ErrLeaving},
			"of a request that waited":   {(<-waited).Context(bg), base.ErrLeaving},
			"of a lock that was over":    {lost.Context(bg), base.ErrUnlocked},
			"of a lock that is over now": {g.Context(bg), base.ErrUnlocked},
			"of a later lock":            {later, nil},
		} {
			if cause := context.Cause(c.ctx); cause != c.want {
				t.Errorf("the context %s ended with %v; want %v", name, cause, c.want)
			}
		}
	})
}

// CloseSession lets held locks end with the session. A release would free their keys without a
// cooldown.
func TestLeavingReleasesNothing(t *testing.T) {
	m, link := openInstant(t, time.Minute)
	g := mustLock(t, m, "k")
	mustLock(t, m, "l")
	wantAbandoned(t, m.CloseSession(bg))
	wantErr(t, g.Release(bg), base.ErrNotHeld, base.ErrClosed)
	m.Close()
	if link.ops != 2 {
		t.Errorf("%d operations were sent; want the two that took the locks", link.ops)
	}
}
