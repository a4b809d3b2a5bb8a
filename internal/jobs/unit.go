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

// A job that crashes its process would move on and crash the next one, until the cluster has no
// majority. So the holder records the start and the end of each run. If the next holder finds a run
// without an end, whose process is gone, it waits before it runs the job.

// stoppingDelay is how long a cancelled job runs on before its state says Stopping. The delay saves
// that write for most jobs, because they return sooner.
const stoppingDelay = 100 * time.Millisecond

// unit runs a singleton, a cron job or one shard, and records each run. Only the process that has
// the unit's turn writes its state.
type unit struct {
	store
	state
	lockKey  string    // the lock under which the job runs
	part     string    // where the record has the state: "state/UNIT/"
	listener *listener // cancels a run when the job is paused; nil for a shard

	entries record    // the next save replaces them
	saved   state     // as in the latest of entries
	savedAt time.Time // on the wall clock
	resumed uint64    // the fence of the last resume that a new run has seen

	triggerWaits bool // a triggered run waits for the end of the current one
}

func (s store) unit(lockKey string, number int, l *listener) *unit {
	return &unit{store: s, lockKey: lockKey, part: unitPart(number), listener: l}
}

func unitPart(number int) string { return statePart + strconv.Itoa(number) + "/" }

// readState reads the state of u and, if that has an open run, the registration of its writer.
func (u *unit) readState(ctx context.Context) (record, error) {
	rec, err := u.read(ctx, u.part)
	if e := rec.latest(u.part); err == nil && e.Current.Process != "" {
		alive, err := u.read(ctx, alivePart+e.Owner)
		return append(rec, alive...), err
	}
	return rec, err
}

// load takes over the state from the previous holder, and ends a run that it has left open.
func (u *unit) load(rec record) {
	e := rec.latest(u.part)
	u.entries = rec.all(u.part)
	u.saved = e.state
	u.savedAt = e.written()
	if len(u.entries) > 1 {
		// The writer has not removed the older entries, so it may have lost its session before it
		// got the answer. Its next session then takes e back, so the next save must write.
		u.savedAt = time.Time{}
	}
	if e.Kind != u.header.Kind || e.Shards != u.header.Shards {
		e = entry{}
	}
	var died bool
	u.state, died = e.stateForNextHolder(u.wall(), rec.liveOwners()[e.Owner])
	if e.Current.Process != "" { // a run that was left open has failed
		u.count(u.header.Kind, true)
	}
	if died && !u.NotBefore.IsZero() {
		u.Logger.Warn("job delayed: its process died during the last run; "+
			"check that process for a panic or an OOM kill, and pause the job if it is the cause", "key", u.lockKey,
			"member", u.Last.Process, "pause", deathPause(u.Deaths))
	}
}

// save writes the state, unless the record has it already and will keep it for long enough.
func (u *unit) save(ctx context.Context) error {
	now := u.wall()
	if u.state == u.saved && now.Sub(u.savedAt) < entryRefresh {
		return nil
	}
	u.savedAt = time.Time{} // after an error, the record may have either state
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

// saveUnder saves the state as long as l is held, also if ctx has ended. If that fails, the next
// holder ends the run.
func (u *unit) saveUnder(ctx context.Context, l Lock) {
	held := l.Context(context.WithoutCancel(ctx))
	err := u.save(held)
	// Leave ends the contexts of locks some seconds before it ends the locks and this request.
	if err != nil && l.Err() == nil && errors.Is(context.Cause(held), base.ErrLeaving) {
		_ = u.save(context.WithoutCancel(held))
	}
}

// awaitRecovery waits for the rest of the pause after a death. The pause is part of the state, so
// it also holds if the job moves meanwhile.
func (u *unit) awaitRecovery(ctx context.Context) error {
	if left := min(u.NotBefore.Sub(u.wall()), deathPause(u.Deaths)); left > 0 {
		if err := u.save(ctx); err != nil {
			return err
		}
		base.Wake(u.BeatWanted) // see crashloop.go
		sleep(ctx, left)
	}
	u.NotBefore = time.Time{}
	return ctx.Err()
}

// outcome describes a call of a job that has returned.
type outcome struct {
	err    error
	cause  error // why the job was cancelled; nil if it was not
	ended  error // the error of its context
	called bool

	rejected bool // a guard rejected the token, so err is a failure whatever the cause
}

// failure returns the job's error, unless that only reports the cancellation.
func (o outcome) failure() error {
	if o.cause == nil || o.rejected {
		return o.err
	}
	if errors.Is(o.err, o.cause) || errors.Is(o.err, context.Canceled) || errors.Is(o.err, o.ended) {
		return nil
	}
	return o.err
}

// abandonFunc runs beside a job that has lost its lock. Nothing else uses the unit meanwhile. Its
// context is cancelled when the job returns, and the run then waits for it.
type abandonFunc func(context.Context)

// run records the start of a run, and calls job unless it is cancelled by then. The caller ends the
// run and saves the state.
//
// If job runs on after l is lost, run calls abandon, unless that is nil.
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
	var rejected *rejectedError
	if errors.As(context.Cause(ctx), &rejected) { // a failure, not a request to stop
		return outcome{err: rejected.with(err), cause: u.cause(parent), called: true, rejected: true}, nil
	}
	return outcome{err: err, cause: u.cause(ctx), ended: ctx.Err(), called: true}, nil
}

// outlivesLock waits until returned is closed, or has stayed open for stoppingDelay after the end
// of l. It reports the latter.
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

// wasNotified reports whether the record may have changed since the listener has read it.
func (u *unit) wasNotified() bool { return u.listener != nil && u.listener.subscription.Err() != nil }

// maintainRecord keeps the record up to date until running ends. ctx is the context of the job.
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
			_ = u.save(listening) // the next attempt is early enough
		case <-listening.Done():
		}
	}
	// The record must say that the job is cancelled, because Leave may end the session before the job
	// returns. The next holder would take that for a death that the job has caused.
	sleep(running, stoppingDelay)
	if running.Err() == nil {
		u.Stopping = true
		u.CancelledBy = canceller(context.Cause(ctx))
		_ = u.save(running)
	}
}

// cancelIfPaused cancels the run if the job has been paused, however briefly. It also notes whether
// a trigger waits.
func (u *unit) cancelIfPaused(ctx context.Context, cancel context.CancelCauseFunc) {
	rec, err := u.listener.subscribeAndRead(ctx, controlPart)
	if err != nil { // the run is about to be cancelled
		return
	}
	u.triggerWaits = rec.latest(triggerPart).grant.Fence > u.Triggered
	if rec.paused() || rec.resumed() > u.resumed {
		cancel(errPaused)
	}
}

// finish ends the current run. failure is nil if it has succeeded.
func (u *unit) finish(failure error) {
	now := u.wall()
	text := ""
	if failure == nil {
		u.LastOK = now
	} else {
		// Sprint recovers if the method Error panics, as it may for a nil pointer.
		text = cmp.Or(fmt.Sprint(failure), "an error without a text")
	}
	u.Deaths = 0
	u.end(u.header.Kind, now, text)
	u.count(u.header.Kind, failure != nil)
}

// interrupt ends the current run, which was cancelled and has neither failed nor succeeded.
func (u *unit) interrupt(cause error) {
	failures := u.Failures
	u.end(u.header.Kind, u.wall(), "cancelled: "+cause.Error())
	u.Failures = failures
}
