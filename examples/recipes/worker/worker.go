// Package worker runs tasks that can't be cancelled under Detached locks, and finishes them before
// its process leaves the cluster.
//
// Leave doesn't wait for detached locks, and they can't be unlocked once it has returned. A task
// that was still running at shutdown would therefore block its key until the expiry. To avoid that,
// the worker drains its tasks in a function passed to LeaveWhenDone, while locks still work.
//
// The cluster needs a Witness or a DataDir, or every task fails with distlock.ErrInvalid.
package worker

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/godistlock/distlock"
)

const (
	concurrency = 8

	// expiry is how long a crash blocks a key. A task must finish within 80% of it.
	expiry = time.Minute
	// wait outlasts the lock of a crashed process.
	wait = 2 * expiry

	// shutdownTimeout leaves the running tasks 12.5s to finish. For longer tasks, allow 15s more than
	// the slowest one, and raise the time that your platform allows after SIGTERM to match.
	shutdownTimeout = 25 * time.Second
)

// Task is a unit of work, such as a message from a queue.
type Task struct {
	Key string
	Run func() error
	// Finish receives the result, so that it can acknowledge or requeue the message. An error matching
	// distlock.ErrNotHeld means that Run was called and may have overlapped with another task.
	// Requeuing doesn't help after distlock.ErrInvalid, so report that error.
	Finish func(error)
}

// Run processes tasks until ctx (typically from signal.NotifyContext) is cancelled or the cluster
// stops. It then finishes the running tasks and leaves the cluster. Tasks that are still waiting
// for their key fail without running. Closing tasks doesn't make Run return.
func Run(ctx context.Context, cluster *distlock.Cluster, tasks <-chan Task) error {
	ctx, stopConsuming := context.WithCancel(ctx)
	defer stopConsuming()
	var consumers sync.WaitGroup
	for range concurrency {
		consumers.Go(func() { consume(ctx, cluster, tasks) })
	}
	drained := make(chan struct{})
	go func() {
		consumers.Wait()
		close(drained)
	}()

	return cluster.LeaveWhenDone(ctx, shutdownTimeout, func(ctx context.Context) error {
		stopConsuming() // in case the cluster stopped first
		select {
		case <-drained:
			return nil
		case <-ctx.Done():
			return fmt.Errorf("tasks are still running, so their keys stay locked until they expire: %w", ctx.Err())
		}
	})
}

func consume(ctx context.Context, cluster *distlock.Cluster, tasks <-chan Task) {
	for ctx.Err() == nil {
		select {
		case task, ok := <-tasks:
			if !ok {
				return
			}
			run := func(context.Context, distlock.Fence) error { return task.Run() }
			task.Finish(cluster.Do(ctx, task.Key, run, distlock.Detached(expiry), distlock.Wait(wait)))
		case <-ctx.Done():
		}
	}
}
