package jobs_test

import (
	"context"
	"strings"
	"testing"
	"time"
)

// An operator who pauses a job relies on it having stopped.
func TestJobThatIgnoresAPauseShowsAsFailed(t *testing.T) {
	forEachKind(t, func(t *testing.T, k kind) {
		withFleet(t, 1, func(f *fleet) {
			go k.run(f.t.Context(), f.Member(0), func(context.Context) error { return f.hang() })
			time.Sleep(10 * time.Second)
			f.must(f.Member(0).PauseJob(f.t.Context(), key))
			time.Sleep(3 * time.Minute)
			f.wantFinding("job-failing", "cancelled by PauseJob")
		})
	})
}

func TestPausedJobThatReturnsWithoutItsLockIsNotHung(t *testing.T) {
	forEachKind(t, func(t *testing.T, k kind) {
		withFleet(t, 1, func(f *fleet) {
			go k.run(f.t.Context(), f.Member(0), func(ctx context.Context) error {
				<-ctx.Done()
				time.Sleep(30 * time.Second)
				return ctx.Err()
			})
			time.Sleep(10 * time.Second)
			f.must(f.Member(0).PauseJob(f.t.Context(), key))
			time.Sleep(10 * time.Second)
			f.must(f.Member(0).ForceUnlock(f.t.Context(), k.lockKey))
			time.Sleep(3 * time.Minute)
			if got := f.onlyJob(); len(got.Running) > 0 || strings.Contains(got.Last.Err, "has not returned") {
				f.t.Errorf("got Running = %q and the error %q, want a run that has ended", got.Running, got.Last.Err)
			}
			f.wantNoFinding("job-failing")
		})
	})
}
