package jobs_test

import (
	"context"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/jobs"
)

func TestLostLockDoesNotReviveAnOldCrashBackoff(t *testing.T) {
	withWitness(t, 1, func(f *fleet) {
		k := kind{name: distlock.JobSingleton}
		f.failOver(k)
		time.Sleep(10 * time.Minute)
		f.must(f.Member(0).ForceUnlock(f.t.Context(), key))
		f.crash(0)
		if got := f.timeToStart(k, f.Member(0)); got > moment {
			f.t.Errorf("the job started %v after the takeover, want at most %v", got, moment)
		}
		f.wantNoFinding("job-failing")
	})
}

func TestFailuresSurviveASecondCrashBeforeTheJobsRegister(t *testing.T) {
	const count = 65
	withWitness(t, 1, func(f *fleet) {
		for i := range count {
			go f.Member(0).RunCron(f.t.Context(), fmt.Sprint("job-", i), atThree, func(context.Context, time.Time) error { return io.EOF })
		}
		time.Sleep(beat)
		f.wantNoFinding("jobs-omitted")
		f.Skip(3 * time.Hour)
		f.crash(0)
		f.crash(0)
		time.Sleep(beat)
		failing := 0
		for _, job := range jobs.ListView(f.view(), f.Now()) {
			if job.Failing {
				failing++
			}
		}
		if failing != count {
			f.t.Errorf("got %d failing jobs, want %d", failing, count)
		}
	})
}
