package distlock_test

import (
	"context"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

func TestJobsReportsTheKindOfEachJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := distlocktest.New(t, 1).Member(0), t.Context()
		work := func(ctx context.Context) error {
			<-ctx.Done()
			return nil
		}
		go c.RunSingleton(ctx, "mailer", work)
		go c.RunCron(ctx, "report", distlock.Manual(), func(ctx context.Context, _ time.Time) error { return work(ctx) })
		go c.RunShards(ctx, "tenants", 2, func(ctx context.Context, _ int) error { return work(ctx) })
		time.Sleep(10 * time.Second) // in virtual time, so all three jobs have started

		jobs, err := c.Jobs(ctx)
		got := map[string]distlock.JobKind{}
		for _, job := range jobs {
			got[job.Key] = job.Kind
		}
		want := map[string]distlock.JobKind{"mailer": distlock.JobSingleton, "report": distlock.JobCron, "tenants": distlock.JobShards}
		if err != nil || !maps.Equal(got, want) {
			t.Errorf("the kinds are %v (error: %v), want %v", got, err, want)
		}
	})
}
