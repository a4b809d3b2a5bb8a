package gocronlock_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/godistlock/distlock/contrib/gocronlock"
	"github.com/godistlock/distlock/tests/simulation/service"
	"github.com/godistlock/distlock/tests/simulation/world"
)

const (
	serviceJobs = 100
	serviceGap  = service.Period * 4 / 5
	jobTime     = 2 * time.Second
	// claimTime is how long a healthy cluster may take to start a run.
	claimTime = time.Second
	// locksPerRun counts the gap and the lock of the run, which a witness stores.
	locksPerRun = 2
	// afterTakeover is how much longer all keys may wait after a takeover, because of the Locker.
	afterTakeover = 20 * time.Second
	// lateExpiry is how late a gap can expire, from "Rare cases" in docs/detached.md.
	lateExpiry = 15 * time.Second
)

// This is the test of tests/simulation/service, for a service that schedules its jobs with gocron.
// The checks are those of NewLocker's doc comment.
func TestAnOrdinaryService(t *testing.T) {
	for _, setup := range service.Setups {
		t.Run(string(setup), func(t *testing.T) {
			world.Run(t, 5, func(w *world.World) {
				s := newSchedulers(w, setup)
				defer s.Close()
				s.check(s.Undergo(s.FirstStart()))
				for _, e := range s.Events() {
					s.check(s.Undergo(e))
				}
			})
		})
	}
}

// schedulers is a service whose processes each run the same jobs.
type schedulers struct {
	*service.Fleet
	jobs []*serviceJob

	mu    sync.Mutex // guards lives, their fields, and the runs of each job
	lives []*life
}

// life is the time in which a process's scheduler runs.
type life struct {
	began, ended time.Time // ended is zero while it runs
}

type serviceJob struct {
	name     string
	second   int      // of each round, at which the job is due
	runs     []jobRun // since the last check
	previous jobRun   // the last one before those; zero if there is none
}

type jobRun struct {
	began   time.Time
	process *life
}

func newSchedulers(w *world.World, setup service.Setup) *schedulers {
	s := new(schedulers)
	s.Fleet = service.NewFleet(w, setup, s.start)
	for i := range serviceJobs {
		name := fmt.Sprintf("report/%032d", i) // about as long as a UUID
		s.jobs = append(s.jobs, &serviceJob{name: name, second: 1 + i%service.BusySeconds})
	}
	return s
}

// start runs a scheduler in p, as examples/recipes/gocron does.
func (s *schedulers) start(p *service.Process) {
	scheduler, err := gocron.NewScheduler(gocron.WithDistributedLocker(gocronlock.NewLocker(p.Cluster, serviceGap)))
	s.Succeeds(err)
	l := &life{began: time.Now()}
	s.locked(func() { s.lives = append(s.lives, l) })
	for _, j := range s.jobs {
		line := fmt.Sprintf("%d */%.0f * * * *", j.second, service.Period.Minutes())
		_, err := scheduler.NewJob(gocron.CronJob(line, true), gocron.NewTask(func() {
			s.locked(func() { j.runs = append(j.runs, jobRun{time.Now(), l}) })
			time.Sleep(jobTime)
		}), gocron.WithName(j.name))
		s.Succeeds(err)
	}
	scheduler.Start()
	p.Serve(func(ctx context.Context) {
		<-ctx.Done()
		s.locked(func() { l.ended = time.Now() })
		if err := scheduler.Shutdown(); err != nil && p.KilledAt() == nil {
			s.Errorf("%s: Shutdown() = %v, want nil", p.Name(), err)
		}
	})
}

func (s *schedulers) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// check verifies that each job has run once in r, and on time.
func (s *schedulers) check(r service.Round) {
	s.mu.Lock()
	defer s.mu.Unlock()
	outage := r.Cost.Jobs
	if r.IsTakeover {
		outage += afterTakeover
	}
	outlastsTheWait := outage > serviceGap/2
	runs := 0
	for _, j := range s.jobs {
		tick := r.Began.Add(time.Duration(j.second) * time.Second)
		if len(j.runs) > 1 {
			s.Errorf("in %s, %s has run at %v and at %v, want once", r.Name, j.name, j.runs[0].began, j.runs[1].began)
		}
		if len(j.runs) == 0 && !outlastsTheWait && !j.isInAbandonedGap(tick) && s.isAttendedLocked(tick) {
			s.Errorf("in %s, %s has skipped its tick at %v", r.Name, j.name, tick)
		}
		for _, run := range j.runs {
			s.WantBetween(fmt.Sprintf("in %s, the start of %s", r.Name, j.name), run.began.Sub(tick), 0, outage+claimTime)
			j.previous = run
			runs++
		}
		j.runs = nil
	}
	s.T.Logf("%s: %d runs", r.Name, runs)
	s.CheckWrites(r, locksPerRun*runs, service.HeartbeatsWithoutJobs)
}

// isInAbandonedGap reports whether the previous run has begun so late that its gap covers tick, and
// its process has stopped.
func (j *serviceJob) isInAbandonedGap(tick time.Time) bool {
	return tick.Before(j.previous.began.Add(serviceGap+lateExpiry)) && !j.previous.process.ended.IsZero()
}

// isAttendedLocked reports whether some process was running at tick, and none has stopped while it
// may have been claiming that tick. gocron doesn't make up for a tick later.
func (s *schedulers) isAttendedLocked(tick time.Time) (hasProcess bool) {
	for _, l := range s.lives {
		switch {
		case !l.began.Before(tick):
		case l.ended.IsZero() || l.ended.After(tick.Add(claimTime)):
			hasProcess = true
		case !l.ended.Before(tick):
			return false
		}
	}
	return hasProcess
}
