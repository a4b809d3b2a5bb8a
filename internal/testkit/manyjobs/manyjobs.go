// Package manyjobs gives the benchmarks of the metrics adapters a process with many series.
package manyjobs

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

// Leader returns the only process of a new cluster, once its metrics list n idle cron jobs.
func Leader(b *testing.B, n int) *distlock.Cluster {
	cluster := distlocktest.New(b, 1).Member(0)
	var jobs sync.WaitGroup
	b.Cleanup(jobs.Wait)
	for i := range n {
		jobs.Go(func() {
			nothing := func(context.Context, time.Time) error { return nil }
			if err := cluster.RunCron(b.Context(), fmt.Sprint("report-", i), distlock.Manual(), nothing); err != nil {
				b.Error(err)
			}
		})
	}
	for deadline := time.Now().Add(time.Minute); listed(cluster) < n; <-time.After(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			b.Fatalf("got %d jobs in the metrics, want %d", listed(cluster), n)
		}
	}
	return cluster
}

func listed(cluster *distlock.Cluster) (jobs int) {
	for _, m := range cluster.Metrics() {
		if m.Name == "distlock_cluster_job_paused" {
			jobs++
		}
	}
	return jobs
}
