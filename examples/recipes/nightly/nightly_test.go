package nightly

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/examples/recipes/internal/recipetest"
	"github.com/godistlock/distlock/internal/testkit/scenario"
)

const (
	day     = 24 * time.Hour
	timeout = 8 * time.Minute
)

// ledger is the database that all processes share.
type ledger struct {
	mu   sync.Mutex // guards done
	done []time.Time
}

func newLedger(begin time.Time) *ledger { return &ledger{done: []time.Time{begin}} }

func (l *ledger) LastDone(context.Context) (time.Time, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.done[len(l.done)-1], nil
}

func (l *ledger) MarkDone(ctx context.Context, due time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if ctx.Err() == nil { // as a guard would
		l.done = append(l.done, due)
	}
	return ctx.Err()
}

func (l *ledger) marked() []time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.done[1:])
}

// billing is one process's Work.
type billing struct {
	*ledger
	do func(context.Context) error
}

func (b billing) Do(ctx context.Context, _ time.Time) error { return b.do(ctx) }

// service is three processes with a witness, a minute before their billing is due.
type service struct {
	*distlocktest.Cluster
	t       *testing.T
	ledger  *ledger
	due     time.Time
	do      func(context.Context) error
	started chan int // receives the process of each call to Do
}

func newService(t *testing.T, do func(context.Context) error) *service {
	witness := distlocktest.NewWitness()
	c := distlocktest.New(t, 3, func(_ int, c *distlock.Config) { c.Witness = witness })
	s := &service{Cluster: c, t: t, ledger: newLedger(c.Now()), do: do, started: make(chan int, 100)}
	s.due = c.Now().Truncate(day).Add(3 * time.Hour)
	c.Skip(s.due.Sub(c.Now()) - time.Minute)
	for i := range 3 {
		s.run(i)
	}
	return s
}

func (s *service) run(i int) {
	work := billing{s.ledger, func(ctx context.Context) error {
		s.started <- i
		return s.do(ctx)
	}}
	job := Job{Key: "billing", Schedule: distlock.Daily(3, 0, time.UTC), Timeout: timeout, Work: work}
	go job.Run(s.t.Context(), s.Member(i))
}

// restart crashes all processes, and starts them again after the given time.
func (s *service) restart(downtime time.Duration) {
	for i := range 3 {
		s.Kill(i)
	}
	s.Skip(downtime)
	var all sync.WaitGroup
	for i := range 3 {
		all.Go(func() {
			s.Start(i)
			s.run(i)
		})
	}
	all.Wait()
}

// wantDone lets d pass, and then checks which times are recorded as done.
func (s *service) wantDone(d time.Duration, want ...time.Time) {
	s.t.Helper()
	time.Sleep(d)
	if got := s.ledger.marked(); !slices.EqualFunc(got, want, time.Time.Equal) {
		s.t.Fatalf("got %v recorded as done, want %v", got, want)
	}
}

// wantAlerts checks the gauges on which the alerts for jobs fire.
func (s *service) wantAlerts(want ...string) {
	s.t.Helper()
	gauges := []string{"distlock_cluster_job_failures", "distlock_cluster_job_tick_missed", "distlock_cluster_job_never_due"}
	var got []string
	for _, m := range s.Member(s.Leader()).Metrics() {
		if slices.Contains(gauges, m.Name) && m.Value > 0 {
			got = append(got, m.Name+" "+m.Labels["key"])
		}
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("got the alerts %q, want %q", got, want)
	}
}

func takes(d time.Duration) func(context.Context) error {
	return func(ctx context.Context) error { return scenario.Sleep(ctx, d) }
}

func TestLongRunHappensOnceWithoutAnAlert(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, takes(7*time.Minute))
		s.wantDone(7 * time.Minute)
		s.wantAlerts()
		s.wantDone(checkInterval+time.Minute, s.due)
		s.wantAlerts()
		if n := len(s.started); n != 1 {
			t.Errorf("got %d runs, want 1", n)
		}
	})
}

func TestKilledRunIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, takes(time.Minute))
		runner := <-s.started
		time.Sleep(30 * time.Second)
		s.Kill(runner)
		s.wantDone(checkInterval+time.Minute, s.due)
	})
}

func TestTakeoverAtTheDueTimeOnlyDelaysTheRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, takes(time.Second))
		time.Sleep(50 * time.Second)
		s.Kill(1)
		s.Kill(2)
		s.wantDone(checkInterval+time.Minute, s.due)
	})
}

func TestFullRestartRepeatsAnInterruptedRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, takes(time.Minute))
		<-s.started
		s.restart(0)
		s.wantDone(checkInterval+2*time.Minute, s.due)
	})
}

func TestFullRestartDoesNotRepeatAFinishedRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, takes(time.Second))
		s.wantDone(2*time.Minute, s.due)
		s.restart(0)
		s.wantDone(checkInterval+time.Minute, s.due)
	})
}

func TestEachNightOfALongOutageIsMadeUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, takes(timeout/2)) // together, the runs exceed the timeout
		s.restart(2*day + time.Hour)
		s.wantDone(checkInterval+timeout*3/2+time.Minute, s.due, s.due.Add(day), s.due.Add(2*day))
		if n := len(s.started); n != 3 {
			t.Errorf("got %d runs, want 3", n)
		}
	})
}

func TestFailingWorkIsRepeatedAndRaisesAnAlert(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fixed := time.Now().Add(8 * time.Minute)
		s := newService(t, func(ctx context.Context) error {
			if time.Now().Before(fixed) {
				return errors.Join(scenario.Sleep(ctx, 2*time.Minute), errors.New("the provider is down"))
			}
			return nil
		})
		s.wantDone(5*time.Minute + 30*time.Second) // well into the second run
		s.wantAlerts("distlock_cluster_job_failures billing")
		s.wantDone(2*checkInterval, s.due)
		s.wantAlerts()
	})
}

func TestHungRunIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hang := make(chan struct{}, 1)
		hang <- struct{}{}
		s := newService(t, func(context.Context) error {
			select {
			case <-hang:
				<-t.Context().Done() // ignores its own context
			default:
			}
			return nil
		})
		s.wantDone(timeout)
		s.wantDone(2*checkInterval, s.due)
	})
}

func TestPausedWorkIsMadeUpWhenItResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, takes(time.Second))
		time.Sleep(time.Second)
		recipetest.Must(t, s.Member(0).PauseJob(t.Context(), "billing"))
		s.wantDone(checkInterval)
		s.wantAlerts()
		recipetest.Must(t, s.Member(0).ResumeJob(t.Context(), "billing"))
		s.wantDone(checkInterval, s.due)
	})
}

func TestEmptyRecordIsAnError(t *testing.T) {
	job := Job{Schedule: distlock.Every(day), Work: billing{ledger: newLedger(time.Time{})}}
	if due, err := job.firstUnfinished(t.Context()); err == nil {
		t.Errorf("firstUnfinished() = %v, nil, want an error", due)
	}
}

func TestRunRejectsAnIncompleteJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := distlocktest.New(t, 1).Member(0)
		job := Job{Key: "billing", Schedule: distlock.Every(day), Work: billing{ledger: newLedger(time.Now())}}
		if err := job.Run(t.Context(), cluster); err == nil {
			t.Error("without a Timeout: got nil, want an error")
		}
		job.Key, job.Timeout = "", timeout // only one of the two jobs fails
		recipetest.WantErr(t, job.Run(t.Context(), cluster), distlock.ErrInvalid)
	})
}
