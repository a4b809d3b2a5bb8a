package gocron

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/godistlock/distlock/contrib/gocronlock"
	"github.com/godistlock/distlock/internal/harness/scenario"
)

func runGocron(ctx context.Context, scheduler gocron.Scheduler) error {
	scheduler.Start()
	<-ctx.Done()
	return scheduler.Shutdown()
}

func TestScenariosOfGocronLocker(t *testing.T) {
	scenario.Run(t, func(t *testing.T, s *scenario.Scenario) {
		s.Tick = time.Date(2000, 1, 2, 0, 0, 0, 0, time.Local) // gocron follows the local zone
		var runs atomic.Int32
		s.CountRuns(func(ctx context.Context, p *scenario.Pod, job func()) error {
			scheduler, err := NewScheduler(p.Cluster, func() {
				runs.Add(1)
				job()
			})
			if err != nil {
				return err
			}
			return runGocron(ctx, scheduler)
		})
		if s.Event == scenario.Takeover {
			time.Sleep(time.Minute) // the comment of NewLocker names this delay
		}
		if got := runs.Load(); got != 1 {
			t.Errorf("the tick ran %d times, want 1", got)
		}
	})
}

func TestScenariosOfGocronElector(t *testing.T) {
	scenario.Run(t, func(t *testing.T, s *scenario.Scenario) {
		var electors sync.Map // by pod
		runs := s.CountRuns(func(ctx context.Context, p *scenario.Pod, job func()) error {
			elector := gocronlock.NewElector(p.Cluster, "scheduler")
			electors.Store(p, elector)
			scheduler, err := gocron.NewScheduler(gocron.WithDistributedElector(elector), gocron.WithLocation(time.UTC))
			if err != nil {
				return err
			}
			_, err = scheduler.NewJob(gocron.CronJob("0 * * * *", false), gocron.NewTask(job))
			ended := make(chan error, 1)
			go func() { ended <- elector.Run(ctx) }()
			return errors.Join(err, runGocron(ctx, scheduler), <-ended)
		})
		switch { // the comment of Elector names both exceptions
		case runs == 1:
		case runs == 0 && s.Event.Is(scenario.KilledLeader, scenario.KilledHolder):
		case runs == 2 && s.Event == scenario.Takeover:
		default:
			t.Errorf("the tick ran %d times, want 1", runs)
		}
		s.Within(0, "a pod would run the next tick", func() bool {
			return slices.ContainsFunc(s.Pods(), func(p *scenario.Pod) bool {
				elector, _ := electors.Load(p)
				return elector.(gocron.Elector).IsLeader(context.Background()) == nil
			})
		})
	})
}
