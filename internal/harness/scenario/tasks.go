package scenario

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock"
)

// taskTime outlasts a session, so that a task can lose its lock.
const taskTime = 15 * time.Second

// Func is the work that a recipe protects.
type Func = func(context.Context) error

// Retry repeats call until it succeeds, as a supervisor restarts a program. It reports whether that
// has happened before ctx ended. The test fails for each error that the event does not force.
func (s *Scenario) Retry(ctx context.Context, call func() error) bool {
	for {
		err := call()
		if err == nil {
			return true
		}
		if Sleep(ctx, time.Second) != nil {
			return false
		}
		forced := s.Event == FullState && errors.Is(err, distlock.ErrLimit) ||
			s.Event == Takeover && errors.Is(err, distlock.ErrSessionLost)
		if !forced {
			s.t.Errorf("the call has failed: %v", err)
		}
	}
}

// Startup plays the event while each pod makes call at its start. It checks that each pod starts
// within a minute after the event. If a holder may have died, that can take cooldown longer.
func (s *Scenario) Startup(cooldown time.Duration, call func(context.Context, *Pod) error) {
	var started sync.Map
	s.Play(func(ctx context.Context, p *Pod) {
		if s.Retry(ctx, func() error { return call(ctx, p) }) {
			s.Returned(p)
			started.Store(p, true)
		}
	})
	end := time.Now().Add(time.Minute)
	if s.Event.Is(KilledLeader, KilledHolder) {
		end = end.Add(cooldown)
	}
	for _, p := range s.Pods() {
		s.Within(time.Until(end), p.Name+" has started", func() bool {
			_, ok := started.Load(p)
			return ok
		})
	}
}

// Once is Startup for a task such as a migration, which does nothing if it has been done. It also
// checks that one pod completes the task, and that no pod starts before.
func (s *Scenario) Once(cooldown time.Duration, call func(ctx context.Context, p *Pod, task Func) error) {
	var completed atomic.Int32
	s.Startup(cooldown, func(ctx context.Context, p *Pod) error {
		err := call(ctx, p, func(ctx context.Context) error {
			if completed.Load() > 0 {
				return nil
			}
			if err := s.Work(ctx, p, "task", taskTime); err != nil {
				return err
			}
			completed.Add(1)
			return nil
		})
		if err == nil && completed.Load() == 0 {
			s.t.Errorf("%s starts before the task is done", p.Name)
		}
		return err
	})
	if n := completed.Load(); n != 1 {
		s.t.Errorf("the task was done %d times", n)
	}
}
