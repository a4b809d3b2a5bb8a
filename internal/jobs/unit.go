package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// A job that crashes its process would fail over and crash the next one, until the cluster lost its
// quorum. To prevent this, the holder records when each run starts and finishes. If the next holder
// finds an unfinished run whose process is gone, it backs off before running the job.

// stoppingDelay is how long a cancelled job may keep running before we set Stopping in its state.
// Most jobs return sooner, which saves a write.
const stoppingDelay = 100 * time.Millisecond

// unit runs a singleton, a cron job or one shard, and records each run. Its state is only written
// by the process that holds the unit's lock or, for a cron job, the scheduler lock.
type unit struct {
	store
	state
	lockKey  string    // the lock under which the job runs
	part     string    // prefix of this unit's state keys in the job's record: "state/UNIT/"
	listener *listener // cancels a run when the job is paused; nil for a shard

	entries record    // stored copies of the state, which the next save replaces
	saved   state     // the state as it was last stored
	savedAt time.Time // wall clock time of the last save; zero forces the next one to write
	resumed uint64    // fencing token of the latest ResumeJob, as read before the run started

	triggerWaits bool // a triggered run is waiting for the current one to finish
}

func (s store) unit(lockKey string, number int, l *listener) *unit {
	return &unit{store: s, lockKey: lockKey, part: unitPart(number), listener: l}
}

func unitPart(number int) string { return statePart + strconv.Itoa(number) + "/" }

// readState reads u's stored state. If that shows an unfinished run, it also reads the registration
// lock of the call that started the run, which shows whether that call is still alive.
func (u *unit) readState(ctx context.Context) (record, error) {
	rec, err := u.read(ctx, u.part)
	if e := rec.latest(u.part); err == nil && e.Current.Process != "" {
		alive, err := u.read(ctx, alivePart+e.Owner)
		return append(rec, alive...), err
	}
	return rec, err
}

// load adopts the previous holder's state, marking any run that it left unfinished as failed.
func (u *unit) load(rec record) {
	e := rec.latest(u.part)
	u.entries = rec.all(u.part)
	u.saved = e.state
	u.savedAt = e.written()
	if len(u.entries) > 1 {
		// The previous holder didn't remove its older copies of the state, so it may have lost its
		// session before its last write was acknowledged. If so, its next session will release the lock
		// that stores the newest copy, and the state would be lost. Force our next save to write another
		// copy.
		u.savedAt = time.Time{}
	}
	if e.Kind != u.header.Kind || e.Shards != u.header.Shards {
		e = entry{}
	}
	var died bool
	u.state, died = e.stateForNextHolder(u.wall(), rec.liveOwners()[e.Owner])
	if e.Current.Process != "" { // an unfinished run counts as a failure
		u.count(u.header.Kind, true)
	}
	if died && !u.NotBefore.IsZero() {
		u.Logger.Warn("job delayed: its process died during the last run; "+
			"check that process for a panic or an OOM kill, and pause the job if it is the cause", "key", u.lockKey,
			"member", u.Last.Process, "pause", crashBackoff(u.Deaths))
	}
}

// save writes the state, unless the stored copy is identical and recent enough not to need
// refreshing.
func (u *unit) save(ctx context.Context) error {
	now := u.wall()
	if u.state == u.saved && now.Sub(u.savedAt) < entryRefresh {
		return nil
	}
	u.savedAt = time.Time{} // if the write fails, we won't know whether it was stored
	e, err := u.put(ctx, u.part, entry{state: u.state})
	if err != nil {
		return err
	}
	u.discard(ctx, u.entries...)
	u.entries = record{e}
	u.saved = u.state
	u.savedAt = now
	return nil
}

// saveUnder tries to save the state for as long as l is held, even if ctx is done. If it fails, the
// next holder will find the run unfinished and mark it as failed.
func (u *unit) saveUnder(ctx context.Context, l Lock) {
	held := l.Context(context.WithoutCancel(ctx))
	err := u.save(held)
	// Cluster.Leave cancels lock contexts a few seconds before it gives up the locks and fails pending
	// requests. If that cancellation interrupted the save, there is still time to retry.
	if err != nil && l.Err() == nil && errors.Is(context.Cause(held), base.ErrLeaving) {
		_ = u.save(context.WithoutCancel(held))
	}
}

// awaitCrashBackoff waits out the remaining backoff after a crash. The backoff is stored in the
// state, so it still applies if the job moves to another process.
func (u *unit) awaitCrashBackoff(ctx context.Context) error {
	if left := min(u.NotBefore.Sub(u.wall()), crashBackoff(u.Deaths)); left > 0 {
		if err := u.save(ctx); err != nil {
			return err
		}
		// Save the crash count to the witness now, in case the next crash takes the cluster down.
		base.Wake(u.HeartbeatWanted)
		sleep(ctx, left)
	}
	return ctx.Err()
}

// outcome describes how an invocation of a job turned out.
type outcome struct {
	err    error
	cause  error // why the job was cancelled; nil if it was not
	ended  error // the job context's error
	called bool

	// rejected is set if the job was cancelled because a guard rejected the run's fencing token.
	// Unlike other cancellations, this counts as a failure.
	rejected bool
}

// failure returns the job's error, or nil if the error merely reports that the job was cancelled.
func (o outcome) failure() error {
	if o.cause == nil || o.rejected {
		return o.err
	}
	if errors.Is(o.err, o.cause) || errors.Is(o.err, context.Canceled) || errors.Is(o.err, o.ended) {
		return nil
	}
	return o.err
}

// An abandonFunc is called when a job keeps running after losing its lock. The function runs
// concurrently with the job, and has exclusive use of the unit. When the job returns, unit.run
// cancels the function's context and waits for the function to return.
type abandonFunc func(context.Context)

// run records the start of a run, and then calls job unless it has been cancelled in the meantime.
// The caller must finish the run and save the state.
//
// If job keeps running after l is lost, run calls abandon, which may be nil.
func (u *unit) run(parent context.Context, l Lock, tick time.Time, job func(context.Context) error, abandon abandonFunc) (o outcome, err error) {
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	u.Current = Run{Process: u.Name, Tick: tick, Started: u.wall()}
	u.cancelledByCaller = false
	u.triggerWaits = false
	err = u.save(ctx)
	if err == nil && u.wasNotified() { // a pause may have begun since the record was read
		u.cancelIfPaused(ctx, cancel)
	}
	if err != nil || l.Err() != nil || u.cancelled(ctx) {
		u.Current = Run{}
		return outcome{cause: u.cause(ctx)}, err
	}

	var maintainer base.WaitGroup
	running, end := context.WithCancel(l.Context(context.WithoutCancel(ctx)))
	inJob, returned := context.WithCancel(context.Background())
	u.Spawner.GoIn(&maintainer, func() {
		u.maintainRecord(ctx, running, cancel)
		if abandon != nil && outlivesLock(l, inJob.Done()) {
			abandon(inJob)
		}
	})
	defer func() {
		returned()
		end()
		maintainer.Wait()
		if !o.called { // job panicked or called runtime.Goexit
			u.Panicked = u.wall()
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
			defer cancel()
			_ = u.save(l.Context(ctx))
		}
	}()
	u.running.Store(l, cancel)
	defer u.running.Delete(l)
	err = u.call(ctx, u.lockKey, job)
	// A run that was cancelled because a guard rejected its token has failed, unlike other cancelled
	// runs.
	if rejected, ok := errors.AsType[*rejectedError](context.Cause(ctx)); ok {
		return outcome{err: rejected.with(err), cause: u.cause(parent), called: true, rejected: true}, nil
	}
	return outcome{err: err, cause: u.cause(ctx), ended: ctx.Err(), called: true}, nil
}

// outlivesLock waits for l to be lost, and reports whether the job is still running stoppingDelay
// later. It returns false as soon as the job returns, which the caller signals by closing the
// channel.
func outlivesLock(l Lock, returned <-chan struct{}) bool {
	select {
	case <-returned:
		return false
	case <-l.Done():
	}
	select {
	case <-returned:
		return false
	case <-time.After(stoppingDelay):
		return true
	}
}

// wasNotified reports whether the record may have changed since the listener last read it.
func (u *unit) wasNotified() bool { return u.listener != nil && u.listener.subscription.Err() != nil }

// maintainRecord runs alongside a job, and periodically rewrites the job's stored state. It cancels
// the run if the job is paused (for a shard, the balancer does that), and records in the state when
// a cancelled run is slow to stop. ctx is the job's context. maintainRecord returns early if the
// running context is done.
func (u *unit) maintainRecord(ctx, running context.Context, cancel context.CancelCauseFunc) {
	refresh := time.NewTicker(entryRefresh)
	defer refresh.Stop()
	listening, stopListening := context.WithCancel(ctx)
	defer stopListening()
	defer u.Spawner.AfterDone(running, stopListening)()
	for hasHurried := false; listening.Err() == nil; {
		if u.triggerWaits && !hasHurried {
			refresh.Reset(triggerRefresh)
			hasHurried = true
		}
		var notified <-chan struct{}
		if u.listener != nil && u.listener.subscription != nil {
			notified = u.listener.subscription.Done()
		}
		select {
		case <-notified:
			u.cancelIfPaused(listening, cancel)
		case <-refresh.C:
			u.savedAt = time.Time{}
			_ = u.save(listening) // if this fails, the next refresh tries again
		case <-listening.Done():
		}
	}
	// Record that the job was cancelled, because Cluster.Leave may give up the session before the job
	// returns. The next holder would otherwise conclude that the job had crashed its process.
	sleep(running, stoppingDelay)
	if running.Err() == nil {
		u.Stopping = true
		u.CancelledBy = canceller(context.Cause(ctx))
		_ = u.save(running)
	}
}

// cancelIfPaused cancels the run if the job has been paused, however briefly. It also notes in
// u.triggerWaits whether a TriggerJob request is pending.
func (u *unit) cancelIfPaused(ctx context.Context, cancel context.CancelCauseFunc) {
	rec, err := u.listener.subscribeAndRead(ctx, controlPart)
	if err != nil { // the run is about to be cancelled
		return
	}
	u.triggerWaits = rec.latest(triggerPart).grant.Fence > u.Triggered
	if rec.paused() || rec.wasResumedSince(u.resumed) {
		cancel(errPaused)
	}
}

// finish records the current run's result. failure is nil if the run succeeded.
func (u *unit) finish(failure error) {
	now := u.wall()
	text := ""
	if failure == nil {
		u.LastOK = now
	} else {
		// Use Sprint, which recovers if the Error method panics, as it may on a nil pointer.
		text = cmp.Or(fmt.Sprint(failure), "an error without a text")
	}
	u.Deaths, u.NotBefore = 0, time.Time{}
	u.endRun(u.header.Kind, now, text)
	u.count(u.header.Kind, failure != nil)
}

// interrupt records that the current run was cancelled, which is neither a failure nor a success.
func (u *unit) interrupt(cause error) {
	failures := u.Failures
	u.endRun(u.header.Kind, u.wall(), "cancelled: "+cause.Error())
	u.Failures = failures
}
