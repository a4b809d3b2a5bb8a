package jobrecipes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/redis/go-redis/v9"

	"github.com/godistlock/distlock/contrib/gocronlock"
	"github.com/godistlock/distlock/internal/harness/scenario"
)

func TestScenariosOfReadmeSingleton(t *testing.T) {
	scenario.Run(t, func(_ *testing.T, s *scenario.Scenario) {
		s.Singleton(func(ctx context.Context, p *scenario.Pod, job scenario.Func) error {
			return singletonOfJobs(ctx, p.Cluster, job)
		})
	})
}

func TestScenariosOfReadmeCron(t *testing.T) {
	scenario.Run(t, func(_ *testing.T, s *scenario.Scenario) {
		s.Tick = time.Date(2000, 1, 1, 3, 0, 0, 0, time.UTC)
		s.Cron(func(ctx context.Context, p *scenario.Pod, job func()) error {
			return cronOfReadme(ctx, p.Cluster, func(context.Context, time.Time) error {
				job()
				return nil
			})
		}, scenario.FirstStart)
	})
}

func TestScenariosOfMailer(t *testing.T) {
	scenario.Run(t, func(t *testing.T, s *scenario.Scenario) {
		var urls sync.Map // what each pod knows
		s.Singleton(func(ctx context.Context, p *scenario.Pod, job scenario.Func) error {
			followed := make(chan error, 1)
			go func() { followed <- followMailer(ctx, p.Cluster, func(url string) { urls.Store(p, url) }) }()
			return errors.Join(runMailer(ctx, p.Cluster, p.Name, job), <-followed)
		})
		for _, p := range s.Pods() {
			if url, _ := urls.Load(p); url != s.Workers()[0].Name {
				t.Errorf("%s forwards to %q, which does not run the job", p.Name, url)
			}
		}
	})
}

func TestScenariosOfShards(t *testing.T) {
	scenario.Run(t, func(_ *testing.T, s *scenario.Scenario) {
		s.Serve(func(ctx context.Context, p *scenario.Pod) error {
			return runOrders(ctx, p.Cluster, func(ctx context.Context, shard int) error {
				return s.Work(ctx, p, fmt.Sprint(shard), scenario.Forever)
			})
		})
		s.Within(30*time.Second, "each shard runs", func() bool { return len(s.Workers()) == shards })
	})
}

// reportTick is 2:30 in Berlin.
var reportTick = time.Date(2000, 1, 1, 1, 30, 0, 0, time.UTC)

func TestScenariosOfReport(t *testing.T) {
	scenario.Run(t, func(_ *testing.T, s *scenario.Scenario) {
		s.Tick = reportTick
		s.Cron(func(ctx context.Context, p *scenario.Pod, job func()) error {
			return runReport(ctx, p.Cluster, func(context.Context, time.Time) error {
				job()
				return nil
			})
		}, scenario.FirstStart)
	})
}

// The export fails in the middle of the event, and must run again ten minutes later.
func TestScenariosOfExport(t *testing.T) {
	scenario.Run(t, func(_ *testing.T, s *scenario.Scenario) {
		s.Tick = reportTick
		var attempts atomic.Int32
		export := exportInvoices(func(context.Context, time.Time) error {
			if attempts.Add(1) == 1 && s.Event != scenario.GoodDay {
				return io.EOF
			}
			return nil
		})
		s.Serve(func(ctx context.Context, p *scenario.Pod) error { return runReport(ctx, p.Cluster, export) })
		s.PassLostTick()
		s.Within(15*time.Second, "the export has run", func() bool { return attempts.Load() == 1 })
		if s.Event == scenario.GoodDay {
			return
		}
		s.Skip(10 * time.Minute)
		s.Within(15*time.Second, "the export has run again", func() bool { return attempts.Load() == 2 })
	})
}

func runGocron(ctx context.Context, scheduler gocron.Scheduler) error {
	scheduler.Start()
	<-ctx.Done()
	return scheduler.Shutdown()
}

func TestScenariosOfGocronLocker(t *testing.T) {
	scenario.Run(t, func(_ *testing.T, s *scenario.Scenario) {
		s.Tick = time.Date(2000, 1, 2, 0, 0, 0, 0, time.Local) // gocron follows the local zone
		s.Cron(func(ctx context.Context, p *scenario.Pod, job func()) error {
			scheduler, err := newScheduler(p.Cluster, job)
			if err != nil {
				return err
			}
			return runGocron(ctx, scheduler)
		})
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
			t.Errorf("the tick has run %d times", runs)
		}
		s.Within(0, "a pod would run the next tick", func() bool {
			return slices.ContainsFunc(s.Pods(), func(p *scenario.Pod) bool {
				elector, _ := electors.Load(p)
				return elector.(gocron.Elector).IsLeader(context.Background()) == nil
			})
		})
	})
}

func TestScenariosOfAsynq(t *testing.T) {
	scenario.Run(t, func(_ *testing.T, s *scenario.Scenario) {
		var heartbeats atomic.Int32
		s.Cron(func(ctx context.Context, p *scenario.Pod, job func()) error {
			return runScheduler(ctx, p.Cluster, fakeQueue{job, &heartbeats})
		}, scenario.FirstStart, scenario.KilledLeader, scenario.KilledHolder, scenario.Takeover)
		before := heartbeats.Load()
		s.Within(15*time.Second, "a scheduler runs", func() bool { return heartbeats.Load() > before })
	})
}

// fakeQueue answers the commands of an asynq.Scheduler in place of Redis. It opens no connection.
type fakeQueue struct {
	enqueued   func()
	heartbeats *atomic.Int32
}

func (q fakeQueue) MakeRedisClient() any {
	client := redis.NewClient(new(redis.Options))
	client.AddHook(q)
	return client
}

func (q fakeQueue) ProcessHook(redis.ProcessHook) redis.ProcessHook {
	return func(_ context.Context, command redis.Cmder) error {
		if script, ok := command.(*redis.Cmd); ok {
			script.SetVal(int64(1))
		}
		switch {
		case slices.Contains(command.Args(), "asynq:{default}:pending"):
			q.enqueued()
		case command.Name() == "zadd":
			q.heartbeats.Add(1)
		}
		return nil
	}
}

func (fakeQueue) DialHook(redis.DialHook) redis.DialHook {
	return func(context.Context, string, string) (net.Conn, error) { return nil, errors.ErrUnsupported }
}

func (fakeQueue) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}
