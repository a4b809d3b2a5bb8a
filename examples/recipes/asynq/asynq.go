// Package asynq runs asynq's periodic task scheduler in one process at a time. Every scheduler
// enqueues every task, so running several would produce duplicates.
//
// A tick can be skipped or repeated during the cluster's first start or a failover. If that
// matters, enqueue your tasks from Cluster.RunCron instead.
package asynq

import (
	"context"

	"github.com/hibiken/asynq"

	"github.com/godistlock/distlock"
)

// RunScheduler enqueues a "report" task every hour while this process holds the lock, and shuts the
// scheduler down if the lock is lost. It blocks until ctx is cancelled or the cluster stops.
func RunScheduler(ctx context.Context, cluster *distlock.Cluster, redis asynq.RedisConnOpt) error {
	return cluster.RunSingleton(ctx, "asynq-scheduler", func(ctx context.Context) error {
		scheduler := asynq.NewScheduler(redis, nil) // a stopped scheduler cannot restart
		if _, err := scheduler.Register("0 * * * *", asynq.NewTask("report", nil)); err != nil {
			return err
		}
		if err := scheduler.Start(); err != nil { // Run would wait for a signal, not for ctx
			return err
		}
		<-ctx.Done()
		scheduler.Shutdown()
		return nil
	})
}
