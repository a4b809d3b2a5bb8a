//go:build long || slowbuild

package service_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/service"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// The checks in this file are those of "Cron" and "After a restart" in docs/jobs.md.

const (
	// reportCount is more jobs than the witness's record has room for.
	reportCount = 100
	reportTime  = 2 * time.Second
	// startTime is how long a healthy cluster may take to start a tick.
	startTime = time.Second
)

// reports are the service's cron jobs. Each is due once in every round.
type reports struct {
	*service.Fleet
	all []*report

	mu sync.Mutex // guards each report's runs
}

type report struct {
	key      string
	offset   time.Duration // of its tick in the round
	isPaused bool          // only the test's goroutine uses it
	runs     []*reportRun  // since the last check
}

type reportRun struct {
	process     *service.Process
	tick, began time.Time
	isComplete  bool
	mayRepeat   bool
}

func (r reportRun) String() string {
	return fmt.Sprintf("the tick of %s in %s at %s (complete: %v)",
		r.tick.Format(time.TimeOnly), r.process.Name(), r.began.UTC().Format(time.TimeOnly), r.isComplete)
}

func newReports(f *service.Fleet) *reports {
	s := &reports{Fleet: f}
	for i := range reportCount {
		// The key is about as long and as hard to compress as a UUID.
		key := fmt.Sprintf("report/%016x%016x", f.Rand.Uint64(), f.Rand.Uint64())
		s.all = append(s.all, &report{key: key, offset: time.Duration(1+i%service.BusySeconds) * time.Second})
	}
	return s
}

// Next implements distlock.Schedule.
func (j *report) Next(t time.Time) time.Time {
	return distlock.Every(service.Period).Next(t.Add(-j.offset)).Add(j.offset)
}

// schedule runs all reports in p.
func (s *reports) schedule(p *service.Process) {
	for _, j := range s.all {
		p.RunJob(func(ctx context.Context) error {
			return p.Cluster.RunCron(ctx, j.key, j, func(ctx context.Context, tick time.Time) error {
				run := s.begin(j, p, tick)
				world.SleepWithin(ctx, reportTime)
				err := ctx.Err()
				s.end(run, err == nil)
				return err
			})
		})
	}
}

// begin records a run, and checks that the earlier ones allow it. Only a run that was cancelled in
// a living process is repeated.
func (s *reports) begin(j *report, p *service.Process, tick time.Time) *reportRun {
	s.mu.Lock()
	defer s.mu.Unlock()
	run := &reportRun{process: p, tick: tick, began: time.Now()}
	for _, earlier := range j.runs {
		if !earlier.mayRepeat {
			s.Errorf("%s runs %v after %v", j.key, run, earlier)
		}
	}
	j.runs = append(j.runs, run)
	return run
}

func (s *reports) end(run *reportRun, isComplete bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	run.isComplete, run.mayRepeat = isComplete, !isComplete && run.process.KilledAt() == nil
}

func (s *reports) takeRuns(j *report) (runs []reportRun) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, run := range j.runs {
		runs = append(runs, *run)
	}
	j.runs = nil
	return runs
}

// pauseOnly pauses n random reports, and resumes the others.
func (s *reports) pauseOnly(n int) {
	cluster, ctx := s.Processes[0].Cluster, s.Until(5*time.Second)
	var commands sync.WaitGroup
	defer commands.Wait()
	for rank, i := range s.Rand.Perm(len(s.all)) {
		j, command := s.all[i], cluster.ResumeJob
		if j.isPaused == (rank < n) {
			continue
		}
		if j.isPaused = rank < n; j.isPaused {
			command = cluster.PauseJob
		}
		commands.Go(func() {
			if err := command(ctx, j.key); err != nil {
				s.Errorf("pausing or resuming %s = %v, want nil", j.key, err)
			}
		})
	}
}

// check verifies what each report has done in r, and what Jobs says about it.
func (s *reports) check(r service.Round) {
	listed, err := s.Processes[0].Cluster.Jobs(s.Until(5 * time.Second))
	s.Succeeds(err)
	for _, j := range s.all {
		runs := s.takeRuns(j)
		i := slices.IndexFunc(listed, func(info distlock.JobInfo) bool { return info.Key == j.key })
		if i < 0 {
			s.Errorf("after %s, Jobs() lacks %s", r.Name, j.key)
		} else if problem := s.judge(r, j, runs, listed[i]); problem != "" {
			s.Errorf("after %s, %s %s; its runs are %v, and Jobs() shows %+v", r.Name, j.key, problem, runs, listed[i])
		}
	}
}

// judge returns which promise j has broken in r, or "".
func (s *reports) judge(r service.Round, j *report, runs []reportRun, info distlock.JobInfo) string {
	tick := r.Began.Add(j.offset)
	switch {
	case info.Unstored:
		return "is not stored"
	case info.Paused != j.isPaused:
		return "has lost its pause or its resume"
	case j.isPaused && len(runs) > 0:
		return "has run during its pause"
	case j.isPaused:
		return ""
	case slices.ContainsFunc(runs, func(run reportRun) bool { return !run.tick.Equal(tick) || run.began.Before(tick) }):
		return "has run a tick that wasn't due"
	case len(runs) > 0 && runs[0].began.Sub(tick) > r.Cost.Jobs+startTime:
		return "has run too late"
	case slices.ContainsFunc(runs, func(run reportRun) bool { return run.isComplete }):
		return ""
	case r.Began.Equal(s.Began): // the job is new, so a tick before the first grant doesn't run
		return ""
	case info.Last.Err == "":
		return "has silently missed its tick"
	case !r.IsTakeover && !slices.Contains(r.Killed, info.Last.Process):
		return "has failed without a crash"
	}
	return ""
}
