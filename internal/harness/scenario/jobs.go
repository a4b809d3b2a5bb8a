package scenario

import (
	"context"
	"slices"
	"sync/atomic"
	"time"
)

// Serve is Play for a call that must last as long as its pod.
func (s *Scenario) Serve(run func(context.Context, *Pod) error) {
	s.Play(func(ctx context.Context, p *Pod) {
		err := run(ctx, p)
		if !p.HasCrashed() && (err != nil || ctx.Err() == nil) {
			s.t.Errorf("the call in %s has returned %v", p.Name, err)
		}
	})
}

// Singleton plays the event while each pod calls run. It checks that job never runs twice at a
// time, and that it runs without interruption after the event.
func (s *Scenario) Singleton(run func(ctx context.Context, p *Pod, job Func) error) {
	var ends atomic.Int32
	s.Serve(func(ctx context.Context, p *Pod) error {
		return run(ctx, p, func(ctx context.Context) error {
			defer ends.Add(1)
			return s.Work(ctx, p, "job", Forever)
		})
	})
	s.Within(time.Minute, "the job runs", func() bool { return len(s.Workers()) == 1 })
	before := ends.Load()
	<-time.After(taskTime)
	if n := ends.Load() - before; n > 0 {
		s.t.Errorf("the job has ended %d times in a healthy cluster", n)
	}
}

// Cron plays the event while each pod calls run, whose schedule must be due at Tick. It checks that
// job runs once, or that its tick is reported after a takeover. mayMiss lists the events in which
// the manual says that a tick can be missed without a report.
func (s *Scenario) Cron(run func(ctx context.Context, p *Pod, job func()) error, mayMiss ...Event) {
	switch n := s.CountRuns(run); {
	case n == 1, n == 0 && s.Event.Is(mayMiss...):
	case n == 0 && s.Event == Takeover:
		s.wantReportedTick()
	default:
		s.t.Errorf("the tick has run %d times", n)
	}
}

// CountRuns is Cron without the check. It returns how often job has run.
func (s *Scenario) CountRuns(run func(ctx context.Context, p *Pod, job func()) error) int32 {
	var runs atomic.Int32
	s.Serve(func(ctx context.Context, p *Pod) error {
		return run(ctx, p, func() {
			runs.Add(1)
			s.Returned(p)
		})
	})
	<-time.After(taskTime) // the session of a dead pod ends
	return runs.Load()
}

// PassLostTick is for a daily job of RunCron, after Play. If the event has kept the job from
// running at Tick, it lets a day pass, so that the next tick is due.
func (s *Scenario) PassLostTick() {
	if s.Event == Takeover {
		s.wantReportedTick()
	}
	if s.Event.Is(FirstStart, Takeover) {
		s.Skip(24 * time.Hour)
	}
}

// wantReportedTick fails the test unless a job reports that it has not run at Tick. A cluster that
// has taken over must not run that tick, because it cannot know whether the old one has.
func (s *Scenario) wantReportedTick() {
	s.Within(taskTime, "the dashboard reports the tick", func() bool { return slices.Contains(s.dashboard().Causes, lostTick) })
	s.hasLostTick = true
}
