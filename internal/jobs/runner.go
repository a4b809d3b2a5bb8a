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
	// panicBackoff is how long a key stays locked after its job panics. docs/jobs.md
	// documents this value.
	panicBackoff = 10 * time.Second

	// retryInterval is how long a job waits before retrying a request that was temporarily rejected.
	// Retrying sooner would add load to a cluster that is already at a limit.
	retryInterval = time.Second

	// cleanupTimeout bounds the time spent removing an entry. It is short because the job's caller is
	// waiting, and a later holder can remove the entry instead.
	cleanupTimeout = time.Second

	// slowStop is how long a cancelled job may keep running before we log a warning. It allows time to
	// finish the current task and clean up.
	slowStop = 10 * time.Second
)

// MaxCalls limits the concurrent Singleton, Cron and Shards calls in one process. At this limit,
// the calls use over a gigabyte of memory and, while they wait to run, a fifth of the requests that
// a session may have outstanding (session.MaxOutstanding). distlock.Cluster.RunSingleton documents
// this value.
const MaxCalls = 50_000

// Lock is the part of distlock.Lock that jobs use.
type Lock interface {
	Context(parent context.Context) context.Context
	Unlock(ctx context.Context) error
	Extend(ctx context.Context, ttl time.Duration) error
	Done() <-chan struct{}
	Err() error
}

// Reader reads the state of the cluster. reads.Table implements it.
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
	Leaving context.Context  // cancelled when Leave or Close begins
	Reader  Reader
	Acquire func(context.Context, session.Request) (Lock, error)
	Force   func(ctx context.Context, key string) error
	// AdmitCooldown returns an error if the cluster refuses locks with the given cooldown.
	AdmitCooldown func(context.Context, time.Duration) error
	// HasStorage is true if this process has a witness or a DataDir. Its cluster may lack them all the
	// same, until a rolling update has given them to the other voters.
	HasStorage bool
	// ClusterID returns the ID of the cluster that this process currently belongs to.
	ClusterID func() wire.UUID
	// HeartbeatWanted is signalled to request an early witness heartbeat. It is nil if there is no
	// witness.
	HeartbeatWanted chan struct{}
	// Keeper makes an operator's commands outlast a takeover.
	Keeper Keeper

	sharded   sync.Map // keys with a Shards call in progress
	running   sync.Map // maps each run's Lock to its context.CancelCauseFunc
	spreader  spreader
	pauses    seenPauses
	restoring atomic.Int64 // entries still to be restored; see IsRestoring

	mu      sync.Mutex    // guards the fields below
	stepped chan struct{} // closed by ClockChanged; nil while no job waits
	counts  metrics.Jobs
	// calls counts the Singleton, Cron and Shards calls in progress, up to MaxCalls.
	calls int
	// starting counts, by job key, the calls that have begun but aren't yet visible in the job's
	// record.
	starting map[string]int
}

// rank returns this process's priority for being given a job. Newer processes rank higher, because
// a rolling update replaces them last, so the job moves less often.
func (r *Runner) rank() int64 { return r.Started.UnixMilli() }

// admit counts a new call for the job with the given key, or returns an error if that would exceed
// MaxCalls.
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

// Counts returns this process's job counters.
func (r *Runner) Counts() metrics.Jobs {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.counts
}

// count adds a finished run to the counters.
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

// wall returns the current time as records store it: in UTC, without a monotonic reading.
func (r *Runner) wall() time.Time { return r.Now().Round(0).UTC() }

// ClockChanged wakes the cron jobs that are waiting for a tick, so that they reread the wall clock.
// Without it, they take up to clockCheck to notice a clock jump.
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

// runFunc runs a job once. The key then stays locked for the returned duration. Returning an error
// stops runLocked.
type runFunc func(ctx context.Context, l Lock) (pause time.Duration, err error)

// untilLeaving calls f with a context that is also cancelled when Leave or Close begins. If ctx was
// cancelled or Leave was called, it returns nil regardless of f's result. After Close, it returns
// ErrClosed.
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

// cancelled reports whether ctx is cancelled or is about to be. It checks Leaving directly, because
// the goroutine that propagates that cancellation to ctx may not have run yet.
func (r *Runner) cancelled(ctx context.Context) bool { return r.cause(ctx) != nil }

// cause returns why ctx is cancelled, or nil.
func (r *Runner) cause(ctx context.Context) error {
	return cmp.Or(context.Cause(ctx), context.Cause(r.Leaving))
}

// checkCooldown returns an error if the cluster refuses the request's cooldown, and this process
// brings no cure. A cron job would otherwise only fail at its first tick.
func (r *Runner) checkCooldown(ctx context.Context, key string, request session.Request) error {
	if request.Cooldown == 0 || r.HasStorage {
		return nil
	}
	if err := r.AdmitCooldown(ctx, request.Cooldown); err != nil {
		return fmt.Errorf("job %q: %w", key, err)
	}
	return nil
}

// lock acquires key with the options in request. If the request is refused for a reason that can go
// away, lock retries until ctx is done.
func (r *Runner) lock(ctx context.Context, key string, request session.Request) (Lock, error) {
	request.Keys = []string{key}
	var repeats base.LogLimiter
	for {
		l, err := r.Acquire(ctx, request)
		isFull := errors.Is(err, base.ErrLimit) // the request itself is known to be valid
		awaitsStorage := r.HasStorage && errors.Is(err, session.ErrRefused)
		switch {
		case !isFull && !awaitsStorage, ctx.Err() != nil:
			return l, err
		case !repeats.Allow(time.Now()):
		case isFull:
			r.Logger.Warn("job delayed: its lock request is retried; if this persists, reduce usage of the limit named in the error",
				"key", key, "error", err)
		default:
			r.Logger.Warn("job delayed: the cluster cannot store its cooldown yet; "+
				"finish the rolling update that gives every voter a Witness or a DataDir", "key", key, "error", err)
		}
		sleep(ctx, retryInterval)
	}
}

// lockWhile is like lock, for a caller that may stop needing the lock while it waits. The wanted
// callback reports whether to keep waiting. If it returns false, lockWhile cancels the request and
// returns a nil Lock.
//
// The callback runs whenever the check channel fires, and whenever the lock that watched points to
// is released. In the latter case, the callback must replace the released lock with a new one.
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
	r.Spawner.Go(func() { // exits when waiting is cancelled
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
			if lockErr == nil { // the lock was granted before we could cancel the request
				unlock(ctx, granted)
			}
			return nil, err
		}
	}
}

// unlock releases l, even if ctx is done. The error is ignored, as it can only mean that l was
// already lost.
func unlock(ctx context.Context, l Lock) { _ = l.Unlock(context.WithoutCancel(ctx)) }

// runLocked calls run repeatedly, locking key before each call and unlocking it afterwards. It
// stops on an error, when ctx is done or when Leave begins.
func (r *Runner) runLocked(ctx context.Context, key string, request session.Request, run runFunc) error {
	for !r.cancelled(ctx) {
		l, err := r.lock(ctx, key, request)
		switch {
		case err != nil:
		case r.cancelled(ctx): // the lock was granted just as ctx was cancelled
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

// runOnce calls run, waits for the backoff that it returns, and unlocks l. It ignores run's error
// if l was lost or ctx was cancelled.
//
// Invariant: this package never unlocks the key that a job runs under until the job has returned.
// Cancellation only reaches the job through its context, and run keeps waiting however long the job
// takes. Unlocking any sooner would let the next holder start the job while it is still running
// here. The lock can still be lost during a run, for example if the session expires, and only the
// fencing token protects against that.
func (r *Runner) runOnce(ctx context.Context, l Lock, run runFunc) error {
	returned := false
	defer func() {
		if returned {
			unlock(ctx, l)
		} else { // run panicked or called runtime.Goexit
			_ = l.Extend(context.WithoutCancel(ctx), panicBackoff) // does not block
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

// call runs job, and then cancels the job's context so that any goroutines it started stop too.
func (r *Runner) call(ctx context.Context, key string, job func(context.Context) error) error {
	returned := make(chan struct{})
	logged := make(chan struct{})
	stop := r.Spawner.AfterDone(ctx, func() { // the goroutine exits when the job returns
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

// logSlowStop logs periodic warnings about a cancelled job that is still running, until the given
// channel is closed.
func (r *Runner) logSlowStop(key string, cause error, returned <-chan struct{}) {
	var repeats base.LogLimiter
	for {
		select {
		case <-returned:
			return
		case <-time.After(slowStop):
		}
		if repeats.Allow(time.Now()) {
			r.Logger.Warn("job still running after cancellation: the next process waits for it, or runs concurrently if the lock was lost; "+
				"restart this process if the job hangs, and pass the job's context to every blocking call",
				"key", key, "cause", cause)
		}
	}
}

// logFailure logs a job's error, unless the error merely reports that the job was cancelled.
func (r *Runner) logFailure(key string, o outcome) {
	if err := o.failure(); err != nil {
		r.Logger.Warn("job failed: to retry a failed cron tick, wrap its error in RetryAfter",
			"key", key, "error", err)
	}
}

// sleep waits for d, or until ctx is done.
func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
