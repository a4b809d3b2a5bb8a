package jobs

import (
	"context"
	"time"

	"github.com/godistlock/distlock/internal/session"
)

// A job that returns early restarts after firstPause. The pause doubles, up to maxPause, if the
// last early return in this process was less than pauseMemory ago.
const (
	firstPause  = time.Second
	maxPause    = time.Minute
	pauseMemory = 10 * time.Minute

	// steadyAfter is how long a singleton or shard must run until earlier failures count no more.
	steadyAfter = time.Minute
)

// Singleton implements distlock.Cluster.RunSingleton. request holds the options of the lock.
func (r *Runner) Singleton(ctx context.Context, key string, request session.Request, job func(context.Context) error) error {
	return r.untilLeaving(ctx, func(ctx context.Context) error {
		return r.runLocked(ctx, key, request, r.restarting(key, job))
	})
}

// restarting returns the runFunc of a job that should run until it is cancelled.
func (r *Runner) restarting(key string, job func(context.Context) error) runFunc {
	var pause time.Duration
	var failed time.Time
	return func(ctx context.Context, _ Lock) (time.Duration, error) {
		err := r.call(ctx, key, job)
		if r.cancelled(ctx) {
			r.logFailure(ctx, key, err)
			return 0, nil
		}
		if pause = min(2*pause, maxPause); time.Since(failed) >= pauseMemory {
			pause = firstPause
		}
		failed = time.Now()
		r.Logger.Warn("job returned early, restarting", "key", key, "error", err, "pause", pause)
		return pause, nil
	}
}
