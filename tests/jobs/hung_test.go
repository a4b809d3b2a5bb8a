package jobs_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/jobs"
)

func TestCancelledJobThatHangsShowsAsFailed(t *testing.T) {
	forEachKind(t, func(t *testing.T, k kind) {
		for _, reason := range []string{"its caller", "PauseJob", "a rejected fencing token"} {
			withFleet(t, 1, func(f *fleet) {
				runs := make(chan context.Context, 2)
				ctx, cancel := context.WithCancel(f.t.Context())
				defer cancel()
				job := func(ctx context.Context) error {
					runs <- ctx
					return f.hang()
				}
				go k.run(ctx, f.Member(0), job)
				first := <-runs
				other, err := distlock.Join(f.Config("other"))
				f.must(err)
				go k.run(f.t.Context(), other, job)
				switch reason {
				case "its caller":
					cancel()
				case "PauseJob":
					f.must(other.PauseJob(ctx, key))
					f.must(other.ResumeJob(ctx, key))
				default:
					jobs.CancelIfRejected(distlock.LockFrom(first), errPruned)
				}
				time.Sleep(115 * time.Second)
				f.wantNoFinding("job-failing")
				time.Sleep(5 * time.Second)
				f.wantFinding("job-failing", "cancelled by "+reason)
				f.wantFinding("job-failing", fmt.Sprintf("force-unlock %q", k.lockKey))
				f.wantNoFinding("job-stopped")
				f.wantJobMetric("failures", 1)
				f.wantJobMetric("running", 0)
				if got := f.onlyJob().Running; len(got) != 1 || len(runs) != 0 {
					f.t.Errorf("got %d more runs and Running = %q, want only the hung run", len(runs), got)
				}

				f.must(other.ForceUnlock(f.t.Context(), k.lockKey))
				time.Sleep(10 * time.Second)
				if got := f.onlyJob().Last.Err; len(runs) != 1 || strings.Contains(got, "force-unlock") {
					f.t.Errorf("after ForceUnlock, got %d new runs and the error %q, want one run and no advice", len(runs), got)
				}
			})
		}
	})
}

func TestOnlySingletonHangsAfterAForceUnlock(t *testing.T) {
	withFleet(t, 1, func(f *fleet) {
		var runs atomic.Int32
		stuck, release := context.WithCancel(f.t.Context())
		defer release()
		go f.Member(0).RunSingleton(f.t.Context(), key, func(ctx context.Context) error {
			runs.Add(1)
			<-stuck.Done()
			return untilCancelled(ctx)
		})
		time.Sleep(moment)
		f.must(f.Member(0).ForceUnlock(f.t.Context(), key))
		f.wantFinding("job-failing", "lost its lock and has not returned")
		f.wantJobMetric("running", 0)

		release()
		f.wantNoFinding("job-failing")
		f.wantJobMetric("running", 1)
		f.wantNoWarning("its process died")
		if got := runs.Load(); got != 2 {
			f.t.Errorf("got %d runs, want 2", got)
		}
	})
}

// The new cluster has no state for the run, so only the hung process can report it.
func TestHungSingletonShowsAfterEachTakeover(t *testing.T) {
	withWitness(t, 3, func(f *fleet) {
		stuck, release := context.WithCancel(f.t.Context())
		defer release()
		go f.Member(2).RunSingleton(f.t.Context(), key, func(ctx context.Context) error {
			<-stuck.Done()
			return untilCancelled(ctx)
		})
		time.Sleep(beat)
		for range 2 {
			var restarts sync.WaitGroup
			f.Kill(0)
			f.Kill(1)
			restarts.Go(func() { f.Start(0) })
			restarts.Go(func() { f.Start(1) })
			restarts.Wait()
			f.wantFinding("job-failing", "lost its lock and has not returned")
			if got := f.onlyJob(); !slices.Equal(got.Running, []string{"m2"}) || !strings.Contains(got.Last.Err, "has not returned") {
				f.t.Errorf("got Running = %q and the error %q, want a hung run on m2", got.Running, got.Last.Err)
			}
		}
		release()
		f.wantNoFinding("job-failing")
	})
}

// The first process waits behind the second one, so it has no other reason to register again.
func TestSingletonThatReturnsLateIsNoLongerHung(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		stuck, release := context.WithCancel(f.t.Context())
		defer release()
		go f.Member(0).RunSingleton(f.t.Context(), key, func(ctx context.Context) error {
			<-stuck.Done()
			return untilCancelled(ctx)
		})
		time.Sleep(moment)
		for range 2 { // one runs the job next, and one is the best candidate
			go f.Member(1).RunSingleton(f.t.Context(), key, untilCancelled)
		}
		time.Sleep(moment)
		f.must(f.Member(1).ForceUnlock(f.t.Context(), key))
		time.Sleep(time.Second)
		f.must(f.Member(1).PauseJob(f.t.Context(), key))
		f.wantFinding("job-failing", "lost its lock and has not returned")

		release()
		f.wantNoFinding("job-failing")
		if got := f.onlyJob().Running; len(got) > 0 {
			f.t.Errorf("got Running = %q, want none", got)
		}
	})
}
