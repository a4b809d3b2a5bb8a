package jobs_test

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/jobs"
)

// failAndRemove runs a job that fails, calls beforeRemoval, and then stops the job's process and
// starts one without the job.
func (f *fleet) failAndRemove(k kind, beforeRemoval func()) {
	go k.run(f.t.Context(), f.Member(1), func(context.Context) error { return io.EOF })
	time.Sleep(10 * time.Second)
	beforeRemoval()
	f.leave(1)
	f.Start(1)
}

// expirePause removes the job's pause, because Skip doesn't make detached locks expire.
func (f *fleet) expirePause() {
	f.t.Helper()
	pauses, err := f.Member(0).Locks(f.t.Context(), jobs.Prefix+key+"/control/paused/")
	f.must(err)
	if len(pauses) != 1 {
		f.t.Fatalf("got %d pauses, want 1", len(pauses))
	}
	f.must(f.Member(0).ForceUnlock(f.t.Context(), pauses[0].Key))
}

// jobSeries returns the leader's metrics about the job.
func (f *fleet) jobSeries() (series string) {
	for line := range strings.Lines(f.getFrom(f.Leader(), "/metrics")) {
		if strings.HasPrefix(line, "distlock_cluster_job_") {
			series += line
		}
	}
	return series
}

// A job's state can outlive its pause, because the two are written at different times.
func TestRetiredJobStaysQuietAfterItsPauseExpires(t *testing.T) {
	forEachKind(t, func(t *testing.T, k kind) {
		withFleet(t, 3, func(f *fleet) {
			f.failAndRemove(k, func() { f.must(f.Member(0).PauseJob(f.t.Context(), key)) })
			f.Skip(29 * day)
			if got := f.jobSeries(); !strings.Contains(got, "job_paused") {
				f.t.Errorf("while the pause lasts, got the metrics\n%swant job_paused among them", got)
			}
			f.expirePause()
			if got := f.jobSeries(); got != "" {
				f.t.Errorf("got the metrics\n%swant none", got)
			}
			if o := f.overview(); len(o.Findings) > 0 || len(o.Jobs) != 1 || o.Jobs[0].Problem != "" {
				f.t.Errorf("got the findings %+v and the jobs %+v, want one job without a problem", o.Findings, o.Jobs)
			}
			f.onlyJob()
		})
	})
}

func TestJobThatWasRemovedWithoutAPauseIsReportedForWeeks(t *testing.T) {
	forEachKind(t, func(t *testing.T, k kind) {
		withFleet(t, 3, func(f *fleet) {
			f.failAndRemove(k, func() {})
			f.Skip(27 * day)
			f.wantFinding("job-failing", "pause the job if it is retired")
			if got := f.jobSeries(); !strings.Contains(got, "job_failures") {
				f.t.Errorf("got the metrics\n%swant job_failures among them", got)
			}
		})
	})
}
