package jobrecipes

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/harness/scenario"
)

func TestScenariosOfHandlers(t *testing.T) {
	sell := func(ctx context.Context) error { return ctx.Err() } // the scenario adds the work
	for name, newHandler := range map[string]func(distlock.Locker) http.HandlerFunc{
		"getting started": handlerOfGettingStarted,
		"order": func(locks distlock.Locker) http.HandlerFunc {
			return func(w http.ResponseWriter, r *http.Request) { order(w, r, locks, sell) }
		},
		"first lock": func(locks distlock.Locker) http.HandlerFunc {
			return func(w http.ResponseWriter, r *http.Request) {
				if firstLock(r.Context(), locks, sell) != nil {
					w.WriteHeader(http.StatusServiceUnavailable)
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			scenario.Run(t, func(_ *testing.T, s *scenario.Scenario) {
				s.Handler(func(locks distlock.Locker) http.Handler { return newHandler(locks) })
			})
		})
	}
}

func TestScenariosOfMigrate(t *testing.T) {
	scenario.Run(t, func(_ *testing.T, s *scenario.Scenario) {
		s.Key = "migrations"
		s.Once(0, func(ctx context.Context, p *scenario.Pod, up scenario.Func) error { return migrate(ctx, p.Cluster, up) })
	})
}

// The first pod locks the key for a deployment. Each pod must continue, but only after that.
func TestScenariosOfAwaitDeployment(t *testing.T) {
	const deployTime = 15 * time.Second
	scenario.Run(t, func(t *testing.T, s *scenario.Scenario) {
		s.Key = "deploy"
		var deploys atomic.Bool
		var end time.Time // set before locked is closed
		locked := make(chan struct{})
		s.Startup(0, func(ctx context.Context, p *scenario.Pod) error {
			if !deploys.Swap(true) {
				s.Retry(ctx, func() error {
					_, err := p.Cluster.Lock(ctx, "deploy", distlock.Detached(deployTime), distlock.Wait(time.Minute))
					return err
				})
				end = time.Now().Add(deployTime)
				close(locked)
			}
			<-locked
			err := awaitDeployment(ctx, p.Cluster)
			if err == nil && time.Now().Before(end) {
				t.Errorf("%s continues %v early", p.Name, time.Until(end))
			}
			return err
		})
	})
}

// The command runs in the middle of the event, and its lock must be there afterwards.
func TestScenariosOfLockDeployment(t *testing.T) {
	scenario.Run(t, func(t *testing.T, s *scenario.Scenario) {
		s.Key = "deploy"
		config := s.Config("command")
		ctx, cancel := context.WithDeadline(t.Context(), s.Tick.Add(time.Minute))
		defer cancel()
		var handle distlock.Handle
		var command sync.WaitGroup
		command.Go(func() {
			scenario.Sleep(ctx, time.Until(s.Tick))
			s.Retry(ctx, func() (err error) {
				handle, err = lockDeployment(ctx, config)
				return err
			})
		})
		s.Play(func(context.Context, *scenario.Pod) {})
		command.Wait()
		wantErr(t, s.Leader().Cluster.Release(ctx, handle), nil)
	})
}

// Programs skip their work after ErrBusy, so no state of the cluster may cause it for a free key.
func TestScenariosOfTryLock(t *testing.T) {
	scenario.Run(t, func(t *testing.T, s *scenario.Scenario) {
		var keys, granted atomic.Int32
		s.Play(func(ctx context.Context, p *scenario.Pod) {
			for scenario.Sleep(ctx, time.Second) == nil {
				lock, err := p.Cluster.TryLock(ctx, fmt.Sprint("message-", keys.Add(1)), distlock.Wait(3*time.Second))
				if errors.Is(err, distlock.ErrBusy) {
					t.Errorf("a new key is busy: %v", err)
				}
				if err == nil {
					granted.Add(1)
					lock.Unlock(ctx)
				}
			}
		})
		before := granted.Load()
		s.Within(5*time.Second, "a try succeeds", func() bool { return granted.Load() > before })
	})
}

// One client sends its requests to the processes in turn, and each handler calls TryLock.
func TestRecommendedDefaultsCauseNoFalseConflict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3, recommendedDefaults)
		for i := range 90 {
			lock, err := c.Member(i%3).TryLock(t.Context(), "cart-1")
			wantErr(t, err, nil)
			wantErr(t, lock.Unlock(t.Context()), nil)
		}
	})
}
