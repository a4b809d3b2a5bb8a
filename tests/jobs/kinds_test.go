package jobs_test

import (
	"context"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

// kind lets one test cover singletons, shards and cron jobs.
type kind struct {
	name    distlock.JobKind
	lockKey string
}

func forEachKind(t *testing.T, test func(*testing.T, kind)) {
	for _, k := range []kind{{distlock.JobSingleton, key}, {distlock.JobShards, key + "/0"}, {distlock.JobCron, key}} {
		t.Run(string(k.name), func(t *testing.T) { test(t, k) })
	}
}

// run calls the Run method of k. A cron job is due every five seconds.
func (k kind) run(ctx context.Context, c *distlock.Cluster, job func(context.Context) error) error {
	switch k.name {
	case distlock.JobShards:
		return c.RunShards(ctx, key, 1, func(ctx context.Context, _ int) error { return job(ctx) })
	case distlock.JobCron:
		return c.RunCron(ctx, key, distlock.Every(5*time.Second), func(ctx context.Context, _ time.Time) error { return job(ctx) })
	}
	return c.RunSingleton(ctx, key, job)
}

// onlyJob returns the cluster's only job, as the last process sees it.
func (f *fleet) onlyJob() distlock.JobInfo {
	f.t.Helper()
	all, err := f.Member(f.size - 1).Jobs(f.t.Context())
	if err != nil || len(all) != 1 {
		f.t.Fatalf("Jobs() = %+v, %v, want one job", all, err)
	}
	return all[0]
}
