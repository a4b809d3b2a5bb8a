package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/metrics"
	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

const (
	// panicPause is how long a key stays locked after its job has panicked.
	// distlock.Cluster.RunSingleton promises this value.
	panicPause = 10 * time.Second

	// retryPause is the pause before a job repeats a request that was refused for now. A
	// shorter one would add to the load of a cluster that is at a limit.
	retryPause = time.Second

	// cleanupTimeout limits the removal of an entry. It is short, because the job's caller waits for
	// it, and a later holder can remove the entry too.
	cleanupTimeout = time.Second

	// slowStop is how long a cancelled job may run on before the log warns. That leaves it the time to
	// finish one task and to clean up.
	slowStop = 10 * time.Second
)

// MaxCalls bounds the running calls of Singleton, Cron and Shards in one process. So many calls
// take over a gigabyte, and a fifth of session.MaxOutstanding while they wait for their turns.
// distlock.Cluster.RunSingleton promises this value.
const MaxCalls = 50_000

// Lock is the part of distlock.Lock that jobs use.
type Lock interface {
	Context(parent context.Context) context.Context
	Unlock(ctx context.Context) error
	Extend(ctx context.Context, ttl time.Duration) error
	Done() <-chan struct{}
	Err() error
}

// Reader reads the state of the cluster. node.Node implements it.
type Reader interface {
	Grants(ctx context.Context, prefix string) ([]raftfsm.GrantInfo, error)
	Holders(ctx context.Context, key string) ([]raftfsm.GrantInfo, error)
	ListJobs(ctx context.Context, now time.Time) ([]Info, error)
	Roster(ctx context.Context, key string, known wire.Roster) (wire.Roster, error)
	WatchRoster(ctx context.Context, key string) (<-chan wire.Event, error)
}

// Runner runs the jobs of one process. It is safe for concurrent use.
type Runner struct {
	Name    string    // the member name of this process
	Started time.Time // when this process started, on the wall clock
	Logger  *slog.Logger
	Spawner *base.Spawner
	Now     func() time.Time // reads the wall clock
	Leaving context.Context  // ends when Leave or Close begins
	Reader  Reader
	Acquire func(context.Context, session.Request) (Lock, error)
	Force   func(ctx context.Context, key string) error
	// BeatWanted asks for an early heartbeat of the witness. It is nil without one.
	BeatWanted chan struct{}

	sharded   sync.Map // the keys of the running calls of Shards
	running   sync.Map // from the Lock of each run to its context.CancelCauseFunc
	spreader  spreader
	restoring atomic.Int64 // entries; see IsRestoring

	mu       sync.Mutex    // guards the fields below
	stepped  chan struct{} // closed by ClockChanged; nil while no job waits
	counts   metrics.Jobs
	calls    int            // see MaxCalls
	starting map[string]int // by key: the calls that have no lock of their record yet
}

// rank orders the processes for work that should move rarely: a newer one has a greater rank.
func (r *Runner) rank() int64 { return r.Started.UnixMilli() }

// admit counts a new call of the job key, unless that exceeds MaxCalls.
func (r *Runner) admit(key string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.calls >= MaxCalls {
		return fmt.Errorf("job %q: %w: %d jobs in one process (MaxCalls); combine them into fewer jobs, "+
			"for example with RunShards", key, base.ErrLimit, MaxCalls)
	}
	r.calls++
	return nil
}

func (r *Runner) dismiss() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls--
}

func (r *Runner) countStarting(key string, delta int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.starting == nil {
		r.starting = map[string]int{}
	}
	r.starting[key] += delta
	if r.starting[key] == 0 {
		delete(r.starting, key)
	}
}

func (r *Runner) isStarting(key string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.starting[key] > 0
}

// Counts returns the totals of this process.
func (r *Runner) Counts() metrics.Jobs {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.counts
}

// count counts a run that has ended.
func (r *Runner) count(kind Kind, failed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	runs := &r.counts.Singleton
	switch kind {
	case Cron:
		runs = &r.counts.Cron
	case Shards:
		runs = &r.counts.Shards
	}
	if failed {
		runs.Failed++
	} else {
		runs.OK++
	}
}

func (r *Runner) countMissed() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counts.Missed++
}

// wall returns the wall clock as the record stores it.
func (r *Runner) wall() time.Time { return r.Now().Round(0).UTC() }

// ClockChanged makes the cron jobs that wait for a tick read the wall clock now. Otherwise they
// notice a jump of the clock within clockCheck.
func (r *Runner) ClockChanged() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stepped != nil {
		close(r.stepped)
		r.stepped = nil
	}
}

// clockChange returns a channel that the next ClockChanged closes.
func (r *Runner) clockChange() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stepped == nil {
		r.stepped = make(chan struct{})
	}
	return r.stepped
}

// runFunc runs a job once. The key stays locked during pause. An error ends runLocked.
type runFunc func(ctx context.Context, l Lock) (pause time.Duration, err error)

// untilLeaving calls f with a context that also ends when Leave or Close begins. After a requested
// stop it returns nil, whatever f returns.
func (r *Runner) untilLeaving(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer r.Spawner.AfterDone(r.Leaving, func() { cancel(context.Cause(r.Leaving)) })()
	err := f(ctx)
	if cause := context.Cause(r.Leaving); errors.Is(cause, base.ErrClosed) {
		return cause
	}
	if r.cancelled(ctx) {
		return nil
	}
	return err
}

// cancelled reports whether ctx has ended or is about to. It checks Leaving too, because another
// goroutine passes that end on to ctx, and may be late.
func (r *Runner) cancelled(ctx context.Context) bool { return r.cause(ctx) != nil }

// cause returns why ctx is cancelled, or nil.
func (r *Runner) cause(ctx context.Context) error {
	return cmp.Or(context.Cause(ctx), context.Cause(r.Leaving))
}

// lock takes key with the options in request. The request is valid, so ErrLimit means that too many
// other requests are pending. lock then retries until ctx ends.
func (r *Runner) lock(ctx context.Context, key string, request session.Request) (Lock, error) {
	request.Keys = []string{key}
	var repeats base.Repeats
	for {
		l, err := r.Acquire(ctx, request)
		if !errors.Is(err, base.ErrLimit) || ctx.Err() != nil {
			return l, err
		}
		if repeats.Due(time.Now()) {
			r.Logger.Warn("job delayed: its lock request is retried; if this persists, reduce usage of the limit named in the error",
				"key", key, "error", err)
		}
		sleep(ctx, retryPause)
	}
}

// lockWhile is lock for a caller that may lose interest. It calls wanted when check delivers, and
// when the lock in watched ends, which wanted must then replace. If wanted returns false, lockWhile
// gives up and returns no lock.
func (r *Runner) lockWhile(
	ctx context.Context, key string, request session.Request, watched *Lock, check <-chan time.Time, wanted func() (bool, error),
) (Lock, error) {
	var (
		granted Lock
		lockErr error
	)
	waiting, giveUp := context.WithCancel(ctx)
	defer giveUp()
	answered := make(chan struct{})
	r.Spawner.Go(func() { // ends with waiting
		defer close(answered)
		defer r.Spawner.Catch(&lockErr)
		granted, lockErr = r.lock(waiting, key, request)
	})
	for {
		select {
		case <-answered:
			return granted, lockErr
		case <-(*watched).Done():
		case <-check:
		}
		if still, err := wanted(); err != nil || !still {
			giveUp()
			<-answered
			if lockErr == nil { // the grant came first
				unlock(ctx, granted)
			}
			return nil, err
		}
	}
}

// unlock releases l, also if ctx has ended. The release fails only if l was lost.
func unlock(ctx context.Context, l Lock) { _ = l.Unlock(context.WithoutCancel(ctx)) }

// runLocked locks key, calls run and unlocks key, again and again, until ctx ends or Leave begins.
func (r *Runner) runLocked(ctx context.Context, key string, request session.Request, run runFunc) error {
	for !r.cancelled(ctx) {
		l, err := r.lock(ctx, key, request)
		switch {
		case err != nil:
		case r.cancelled(ctx): // the grant came at the last moment
			unlock(ctx, l)
		default:
			err = r.runOnce(ctx, l, run)
		}
		if err != nil && !r.cancelled(ctx) {
			return err
		}
	}
	return nil
}

// runOnce calls run, pauses, and unlocks l. It drops an error of run that follows the loss of l.
func (r *Runner) runOnce(ctx context.Context, l Lock, run runFunc) error {
	returned := false
	defer func() {
		if returned {
			unlock(ctx, l)
		} else { // run panicked or called runtime.Goexit
			_ = l.Extend(context.WithoutCancel(ctx), panicPause) // does not block
		}
	}()
	held := l.Context(ctx)
	pause, err := run(held, l)
	returned = true
	if held.Err() == nil && err != nil {
		return err
	}
	sleep(held, pause)
	return nil
}

// call runs job. It ends the job's context afterwards, so that the job's goroutines stop too.
func (r *Runner) call(ctx context.Context, key string, job func(context.Context) error) error {
	returned := make(chan struct{})
	logged := make(chan struct{})
	stop := r.Spawner.AfterDone(ctx, func() { // ends with job
		defer close(logged)
		r.logSlowStop(key, context.Cause(ctx), returned)
	})
	jobCtx, cancel := context.WithCancel(ctx)
	defer func() {
		cancel()
		close(returned)
		if !stop() {
			<-logged
		}
	}()
	return job(jobCtx)
}

// logSlowStop warns about a cancelled job until returned is closed.
func (r *Runner) logSlowStop(key string, cause error, returned <-chan struct{}) {
	for wait := slowStop; ; wait = base.ReminderInterval {
		select {
		case <-returned:
			return
		case <-time.After(wait):
			r.Logger.Warn("job still running after cancellation: the next process waits for it, or runs concurrently if the lock was lost; "+
				"restart this process if the job hangs, and pass the job's context to every blocking call",
				"key", key, "cause", cause)
		}
	}
}

// logFailure logs the error of a job, unless that error only reports its cancellation.
func (r *Runner) logFailure(key string, o outcome) {
	if err := o.failure(); err != nil {
		r.Logger.Warn("job failed: to retry a failed cron tick, wrap its error in RetryAfter",
			"key", key, "error", err)
	}
}

// sleep waits for d, or until ctx ends.
func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
