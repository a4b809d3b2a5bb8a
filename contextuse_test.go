package distlock_test

import (
	"context"
	"reflect"
	"runtime"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

// pooledContext is a context that its framework recycles as soon as the handler returns, as gin
// does. It records any later use.
type pooledContext struct {
	parent   context.Context
	recycled atomic.Bool
	lateUse  atomic.Pointer[string] // the stack trace
}

func (p *pooledContext) use() context.Context {
	stack := string(debug.Stack())
	if !strings.Contains(stack, "callWithPooledContext(") {
		for range 1000 { // lets the call return first, unless it waits for this goroutine
			runtime.Gosched()
		}
	}
	if p.recycled.Load() {
		p.lateUse.CompareAndSwap(nil, &stack)
	}
	return p.parent
}

func (p *pooledContext) Deadline() (time.Time, bool) { return p.use().Deadline() }
func (p *pooledContext) Done() <-chan struct{}       { return p.use().Done() }
func (p *pooledContext) Err() error                  { return p.use().Err() }
func (p *pooledContext) Value(key any) any           { return p.use().Value(key) }

// contextScene is what a call in contextCalls acts on.
type contextScene struct {
	all  *distlocktest.Cluster
	c    *distlock.Cluster
	held *distlock.Lock // a Detached lock of c
	free string         // a key that nobody has used
}

func ignoring[T any](_ T, err error) error { return err }

func untilCancelled(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

// keepsContext names the methods whose doc comments say that they keep their context.
var keepsContext = map[string]bool{"Cluster.Watch": true, "Cluster.WatchHolders": true, "Lock.Context": true}

// contextCalls has every other method of Cluster and Lock that takes a context, and JoinContext.
var contextCalls = map[string]func(context.Context, contextScene) error{
	"Cluster.Lock":    func(ctx context.Context, s contextScene) error { return ignoring(s.c.Lock(ctx, s.free)) },
	"Cluster.TryLock": func(ctx context.Context, s contextScene) error { return ignoring(s.c.TryLock(ctx, s.free)) },
	"Cluster.Lock with Wait": func(ctx context.Context, s contextScene) error {
		return ignoring(s.c.Lock(ctx, s.held.Key(), distlock.Wait(time.Second)))
	},
	"Cluster.LockAll": func(ctx context.Context, s contextScene) error {
		return ignoring(s.c.LockAll(ctx, []string{s.free, s.free + "2"}))
	},
	"Cluster.TryLockAll": func(ctx context.Context, s contextScene) error {
		return ignoring(s.c.TryLockAll(ctx, []string{s.free, s.free + "2"}))
	},
	"Cluster.Do": func(ctx context.Context, s contextScene) error {
		return s.c.Do(ctx, s.free, func(context.Context, distlock.Fence) error { return nil })
	},
	"Cluster.DoAll": func(ctx context.Context, s contextScene) error {
		return s.c.DoAll(ctx, []string{s.free, s.free + "2"}, func(context.Context, distlock.Fence) error { return nil })
	},

	"Lock.Unlock":         func(ctx context.Context, s contextScene) error { return s.held.Unlock(ctx) },
	"Lock.Extend":         func(ctx context.Context, s contextScene) error { return s.held.Extend(ctx, time.Hour) },
	"Lock.Downgrade":      func(ctx context.Context, s contextScene) error { return s.held.Downgrade(ctx) },
	"Cluster.ForceUnlock": func(ctx context.Context, s contextScene) error { return s.c.ForceUnlock(ctx, s.held.Key()) },
	"Cluster.Revoke":      func(ctx context.Context, s contextScene) error { return s.c.Revoke(ctx, s.held.Key(), s.held.Fence()) },
	"Cluster.Release":     func(ctx context.Context, s contextScene) error { return s.c.Release(ctx, s.held.Handle()) },
	"Cluster.Extend":      func(ctx context.Context, s contextScene) error { return s.c.Extend(ctx, s.held.Handle(), time.Hour) },
	"Cluster.Adopt":       func(ctx context.Context, s contextScene) error { return ignoring(s.c.Adopt(ctx, s.held.Handle())) },

	"Cluster.Locks":   func(ctx context.Context, s contextScene) error { return ignoring(s.c.Locks(ctx, "")) },
	"Cluster.Holders": func(ctx context.Context, s contextScene) error { return ignoring(s.c.Holders(ctx, s.free)) },
	"Cluster.Inspect": func(ctx context.Context, s contextScene) error { return ignoring(s.c.Inspect(ctx, s.free)) },
	"Cluster.Stats":   func(ctx context.Context, s contextScene) error { return ignoring(s.c.Stats(ctx)) },
	"Cluster.CheckFence": func(ctx context.Context, s contextScene) error {
		return s.c.CheckFence(ctx, s.held.Key(), s.held.Fence())
	},

	"Cluster.Jobs":       func(ctx context.Context, s contextScene) error { return ignoring(s.c.Jobs(ctx)) },
	"Cluster.TriggerJob": func(ctx context.Context, s contextScene) error { return s.c.TriggerJob(ctx, "report") },
	"Cluster.PauseJob":   func(ctx context.Context, s contextScene) error { return s.c.PauseJob(ctx, "report") },
	"Cluster.ResumeJob":  func(ctx context.Context, s contextScene) error { return s.c.ResumeJob(ctx, "report") },
	"Cluster.RunSingleton": func(ctx context.Context, s contextScene) error {
		return s.c.RunSingleton(ctx, s.free, untilCancelled)
	},
	"Cluster.RunCron": func(ctx context.Context, s contextScene) error {
		return s.c.RunCron(ctx, s.free, distlock.Every(time.Second), func(context.Context, time.Time) error { return nil })
	},
	"Cluster.RunShards": func(ctx context.Context, s contextScene) error {
		return s.c.RunShards(ctx, s.free, 2, func(ctx context.Context, _ int) error { return untilCancelled(ctx) })
	},

	"Cluster.WaitReady": func(ctx context.Context, s contextScene) error { return s.c.WaitReady(ctx) },
	"Cluster.Reform":    func(ctx context.Context, s contextScene) error { return s.c.Reform(ctx, "nobody") },
	"Cluster.Leave":     func(ctx context.Context, s contextScene) error { return s.c.Leave(ctx) },
	"Cluster.LeaveWhenDone": func(ctx context.Context, s contextScene) error {
		return s.c.LeaveWhenDone(ctx, time.Second, untilCancelled)
	},
	"JoinContext": func(ctx context.Context, s contextScene) error {
		cfg := s.all.Config(s.free)
		cfg.JoinTimeout = time.Second
		return ignoring(distlock.JoinContext(ctx, cfg))
	},
}

func TestEveryCallWithAContextIsChecked(t *testing.T) {
	for _, typ := range []reflect.Type{reflect.TypeFor[*distlock.Cluster](), reflect.TypeFor[*distlock.Lock]()} {
		for m := range typ.Methods() {
			name := typ.Elem().Name() + "." + m.Name
			takesContext := m.Type.NumIn() > 1 && m.Type.In(1) == reflect.TypeFor[context.Context]()
			if takesContext && contextCalls[name] == nil && !keepsContext[name] {
				t.Errorf("%s is in neither contextCalls nor keepsContext", name)
			}
		}
	}
}

// callWithPooledContext fails the test if call uses its context after it has returned. The context
// times out after three seconds.
func callWithPooledContext(t *testing.T, call func(context.Context) error) {
	t.Helper()
	parent, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	ctx := &pooledContext{parent: parent}
	err := call(ctx)
	ctx.recycled.Store(true)
	time.Sleep(30 * time.Second)
	if stack := ctx.lateUse.Load(); stack != nil {
		t.Errorf("the call used its context after it had returned %v:\n%s", err, *stack)
	}
}

func newContextScene(t *testing.T) contextScene {
	t.Helper()
	all := distlocktest.New(t, 2, func(i int, cfg *distlock.Config) { cfg.NoVote, cfg.Expect = i > 0, 1 })
	go all.Member(0).RunCron(t.Context(), "report", distlock.Manual(), func(context.Context, time.Time) error { return nil })
	held, err := all.Member(1).Lock(t.Context(), "held", distlock.Detached(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Second) // for the job to register
	return contextScene{all: all, c: all.Member(1), held: held, free: "free"}
}

func TestNoCallUsesItsContextAfterItReturns(t *testing.T) {
	for name, call := range contextCalls {
		for state, cut := range map[string][]int{"connected": nil, "partitioned": {0}} {
			t.Run(name+"/"+state, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := newContextScene(t)
					if cut != nil {
						s.all.Cut(cut...)
					}
					callWithPooledContext(t, func(ctx context.Context) error { return call(ctx, s) })
				})
			})
		}
	}
}

func TestACallThatEndsALockLetsGoOfItsContext(t *testing.T) {
	for name, call := range endingCalls {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := distlocktest.New(t, 1).Member(0)
				for range 10 {
					callWithPooledContext(t, func(ctx context.Context) error {
						l, err := c.Lock(ctx, name, distlock.AsyncUnlock())
						if err != nil {
							t.Fatal(err)
						}
						if err := call(l.Context(ctx), c, l); err != nil {
							t.Errorf("got %v, want nil", err)
						}
						return nil
					})
				}
			})
		})
	}
}
