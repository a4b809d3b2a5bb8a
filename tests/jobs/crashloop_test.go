package jobs_test

import (
	"context"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

// timeToStart runs the job in c, and returns how long its first run takes to start.
func (f *fleet) timeToStart(k kind, c *distlock.Cluster) time.Duration {
	began := time.Now()
	started, start := context.WithCancel(f.t.Context())
	defer start()
	go k.run(f.t.Context(), c, func(ctx context.Context) error {
		start()
		return untilCancelled(ctx)
	})
	<-started.Done()
	return time.Since(began)
}

// failOver crashes a worker during the job, and returns as soon as process 0 runs it instead.
func (f *fleet) failOver(k kind) {
	worker, err := distlock.Join(f.Config("worker"))
	f.must(err)
	f.timeToStart(k, worker)
	f.Kill(1)
	if got, want := f.timeToStart(k, f.Member(0)), 12*time.Second; got > want {
		f.t.Errorf("the first failover took %v, want at most %v", got, want)
	}
}

func TestCrashBackoffSurvivesTakeovers(t *testing.T) {
	forEachKind(t, func(t *testing.T, k kind) {
		withWitness(t, 1, func(f *fleet) {
			f.failOver(k)
			for _, want := range []time.Duration{4 * time.Second, 16 * time.Second, time.Minute, time.Minute} {
				f.Kill(0)
				if got := f.timeToStart(k, f.Start(0)); (got - want).Abs() > time.Second {
					f.t.Errorf("the job started %v after the takeover, want %v", got, want)
				}
			}
			f.wantFinding("job-failing", key)
		})
	})
}

func TestTakeoverDoesNotDelayAJobThatHasRecovered(t *testing.T) {
	withWitness(t, 1, func(f *fleet) {
		k := kind{name: distlock.JobSingleton}
		f.failOver(k)
		time.Sleep(time.Minute)
		f.crash(0)
		if got := f.timeToStart(k, f.Member(0)); got > moment {
			f.t.Errorf("the job started %v after the takeover, want at most %v", got, moment)
		}
		f.wantNoFinding("job-failing")
		f.wantNoWarning(stateLost)
	})
}
