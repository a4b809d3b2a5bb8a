// Package watchdog fails a job over when it hangs. A job's lock normally lasts as long as its
// process, so a deadlocked job would keep its key forever. Extend gives the lock an expiry, and
// only resets a local timer, so it is cheap.
//
// The dashboard stays green once another process has taken over, so alert on the log warning "job
// still running after cancellation". The expiry also counts in distlock_locks_lost_total, as does
// pausing the job.
//
// In a cron job, call Extend at the start of a run and after each step. A hung tick then fails, and
// other processes run the later ones.
//
// A shard whose lock has expired restarts in the same process, where it may hang again. To move it,
// watch the shard's context. If context.Cause matches distlock.ErrExpired, shut the process down,
// which hands all its shards to the others.
package watchdog

import (
	"context"
	"time"

	"github.com/godistlock/distlock"
)

// Run calls sendBatch in a loop, in one process at a time. If a call takes more than a minute, the
// lock expires and the job starts in another process. An error restarts the job, with backoff.
//
// sendBatch must return within that minute even if there is nothing to send, so limit how long it
// waits for work. It must write through a guard, because a hung call can wake up after its
// successor has started.
//
// Run blocks until ctx is cancelled or the process leaves, and until sendBatch has returned. A
// process with a hung call therefore can't run the job again until you restart it.
func Run(ctx context.Context, cluster *distlock.Cluster, sendBatch func(context.Context) error) error {
	return cluster.RunSingleton(ctx, "mailer", func(ctx context.Context) error {
		for ctx.Err() == nil {
			// The lock expires unless we get here again within a minute.
			if err := distlock.LockFrom(ctx).Extend(ctx, time.Minute); err != nil {
				return err
			}
			if err := sendBatch(ctx); err != nil {
				return err
			}
		}
		return ctx.Err()
	})
}
