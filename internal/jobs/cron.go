package jobs

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/session"
)

// Each tick of a cron job should run in only one process. The job's processes therefore queue for
// the scheduler lock, whose holder handles a single run and then releases the lock:
//
//  1. Read the record and the markers, and wait until the next run is due (ticks.go).
//  2. Lock the job's key and reread the markers, because they may have changed during the wait.
//  3. Acquire the tick's marker (markers.go), and run the job.
//  4. Remove the older markers or, if the job was interrupted, the new one.

// errNoNextTick stops a cron job whose schedule has no further ticks.
var errNoNextTick = errors.New("the schedule has no next time")

// Schedule determines when a cron job runs.
type Schedule struct {
	Next   func(time.Time) time.Time
	Manual bool // keep waiting for triggers when there is no next tick
}

// cron holds the state of one Runner.Cron call.
type cron struct {
	*unit
	request session.Request
	next    func(time.Time) time.Time
	manual  bool
	job     func(context.Context, time.Time) error
	began   time.Time // when this call began, on the wall clock

	// peak is the last wall clock reading taken before any backward jump, and peakAt is the monotonic
	// time of that reading. readClock uses them to work out what the clock would show had it not been
	// set back.
	peak, peakAt  time.Time
	futureTickLog base.LogLimiter

	// registration is the lock that shows that this RunCron call is alive. Its value holds the
	// process's priority for rerunning an interrupted tick, and a fingerprint of the schedule.
	registration registration
	// passedState is the fencing token of the job state for which this call last yielded the scheduler
	// lock to another call. It prevents yielding twice for the same interrupted tick (see
	// yieldsToSuccessor).
	passedState uint64
	// lateRetry is a retry that couldn't be saved in the job's state, and has yet to be sent to the
	// scheduler lock's holder (see lateretry.go).
	lateRetry *entry
	comparison

	// The scheduler lock, and what this call last read while holding it.
	schedulerLock Lock
	control       record
	// marked lists the ticks that have a marker (a lock showing that the tick has started), in
	// ascending order.
	marked []time.Time
	// last is the time from which the next tick is computed, usually the last tick that started.
	last time.Time
}

// Cron implements distlock.Cluster.RunCron.
func (r *Runner) Cron(ctx context.Context, key string, request session.Request, schedule Schedule, job func(context.Context, time.Time) error) error {
	s, err := r.begin(key, Cron, 0)
	if err != nil {
		return err
	}
	defer s.endCall()
	c := &cron{unit: s.unit(key, 0, &listener{store: s}), request: request, next: schedule.Next, manual: schedule.Manual, job: job}
	c.began, _ = c.readClock()
	c.review = time.NewTicker(firstReview)
	defer c.review.Stop()
	err = r.untilLeaving(ctx, func(ctx context.Context) error {
		if err := r.checkCooldown(ctx, key, request); err != nil {
			return err
		}
		defer c.registration.release(ctx)
		for !r.cancelled(ctx) {
			turn, err := c.awaitSchedulerLock(ctx)
			if err == nil {
				err = r.runOnce(ctx, turn, c.runAsScheduler)
			}
			if err == nil {
				err = c.requestLateRetry(ctx)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	if errors.Is(err, errNoNextTick) {
		if c.Never {
			r.Logger.Warn("cron job stopped: its schedule is never due; fix the schedule, or use Manual if the job only runs on demand",
				"key", key)
		}
		return nil
	}
	return err
}

// awaitSchedulerLock blocks until it acquires the scheduler lock. While it waits, it keeps the
// schedule fingerprint that this call has published up to date.
func (c *cron) awaitSchedulerLock(ctx context.Context) (Lock, error) {
	if err := c.register(ctx); err != nil {
		return nil, err
	}
	request, err := c.describe(entry{}, session.Request{Async: true})
	if err != nil {
		return nil, err
	}
	return c.lockWhile(ctx, c.prefix+schedulerLockPart, request, &c.registration.lock, c.review.C, func() (bool, error) {
		c.review.Reset(reviewInterval)
		if err := c.register(ctx); err != nil {
			return false, err
		}
		return true, c.compareWithHolder(ctx)
	})
}

// runAsScheduler does the work of the scheduler lock's holder: it waits for the job's next run and
// performs it. It is a runFunc.
func (c *cron) runAsScheduler(ctx context.Context, turn Lock) (time.Duration, error) {
	defer c.listener.close(ctx)
	c.schedulerLock = turn
	rec, err := c.readState(ctx)
	if err != nil || c.yieldsToSuccessor(rec.latest(c.part)) {
		return 0, err
	}
	c.load(rec)
	// The state may name a process that was chosen to rerun an interrupted tick. We're handling the
	// next run ourselves, so clear that choice.
	c.Successor = ""
	if err := c.compareWithPlanner(ctx, rec.latest(c.part).Owner); err != nil {
		return 0, err
	}
	if err := c.handleNextRun(ctx); !errors.Is(err, base.ErrHeld) {
		return 0, err
	}
	return 0, nil // another process has already claimed this tick
}

// handleNextRun waits until a run is due, and handles it.
func (c *cron) handleNextRun(ctx context.Context) error {
	for first := true; ; first = false {
		if err := c.readControl(ctx); err != nil {
			return err
		}
		if first && c.triggered() {
			if err := c.dropStaleTrigger(ctx); err != nil {
				return err
			}
		}
		if err := c.plan(ctx); err != nil {
			return err
		}
		if c.triggered() {
			break
		}
		subscription := c.listener.subscription
		unfinished := c.last.After(c.From)
		tick, err := c.awaitTick(subscription.Context(ctx), c.last, unfinished)
		if subscription.Err() != nil { // the record may have changed
			continue
		}
		if err != nil || tick.IsZero() {
			return err
		}
		if !c.control.paused() {
			break
		}
	}
	if err := c.awaitCrashBackoff(ctx); err != nil {
		return err
	}
	// The wait for the key may be long, so plan again periodically. That notices a clock that was set
	// back, and keeps a pending trigger from going stale (see triggerRefresh).
	check := time.NewTicker(clockCheck)
	defer check.Stop()
	l, err := c.lockWhile(ctx, c.key, c.request, &c.listener.subscription, check.C, func() (bool, error) {
		err := c.readControl(ctx)
		if err == nil {
			err = c.plan(ctx)
		}
		return c.due(), err
	})
	if l == nil {
		return err
	}
	return c.runOnce(ctx, l, func(ctx context.Context, l Lock) (time.Duration, error) {
		if err := c.plan(ctx); err != nil || !c.due() {
			return 0, err
		}
		return 0, c.runDue(ctx, l)
	})
}

// readControl reads the job's pauses, resumes, triggers and retry requests from its record. The
// caller must then plan the next tick.
func (c *cron) readControl(ctx context.Context) (err error) {
	if err := c.register(ctx); err != nil {
		return err
	}
	c.control, err = c.listener.subscribeAndRead(ctx, controlPart)
	if err != nil {
		return err
	}
	c.resumed = c.control.resumed()
	return nil
}

// dropStaleTrigger discards a pending TriggerJob request if it has waited too long for a process
// that can run the job.
func (c *cron) dropStaleTrigger(ctx context.Context) error {
	registered, err := c.read(ctx, alivePart)
	if err != nil {
		return err
	}
	if rec := slices.Concat(c.entries, c.control, registered); rec.isTriggerStale(c.wall()) {
		trigger := rec.latest(triggerPart)
		c.Triggered = trigger.grant.Fence
		c.discard(ctx, rec.all(triggerPart)...)
		c.Logger.Warn("job trigger dropped: no process could run it in time; trigger the job again if the run is still needed",
			"key", c.key, "took", c.wall().Sub(trigger.written()).Round(time.Second))
	}
	return nil
}

// beginRun picks the tick for the run that is due. In order of preference, that is the latest
// scheduled tick, the tick being retried, or the current time. Only a scheduled tick gets a marker
// (the lock that records that it has started), but any run satisfies a pending trigger.
func (c *cron) beginRun(ctx context.Context) (tick time.Time, marker Lock, err error) {
	tick, _ = c.readClock()
	c.Missed = time.Time{}
	switch {
	case c.isDue(c.Next):
		tick, marker, err = c.markDue(ctx)
		if err != nil {
			return tick, nil, err
		}
		if tick.After(c.Next) {
			c.miss(c.Next, tick)
		}
		c.Next, _ = nextAfter(c.next, tick) // c.plan reports any error on its next call
		c.Retry = retry{}
	case c.isDue(c.Retry.At):
		tick = c.Retry.Tick
		c.Retry = retry{}
	}
	c.Triggered = max(c.Triggered, c.control.latest(triggerPart).grant.Fence)
	return tick, marker, nil
}

// runDue performs the run that is due and records the result. l is the lock on the job's key.
func (c *cron) runDue(ctx context.Context, l Lock) error {
	before := c.state
	tick, marker, err := c.beginRun(ctx)
	if err != nil {
		return err
	}
	endWarning := c.warnIfOverdue(tick)
	defer endWarning()
	// We can't stop a hung job. If it loses its lock, we abandon it so that later ticks can run.
	abandoned := false
	abandon := func(context.Context) {
		abandoned = true
		endWarning()
		c.finish(errors.New(lostText))
		c.complete(ctx, tick, marker)
		c.listener.close(ctx)
		c.registration.release(ctx)
		unlock(ctx, c.schedulerLock)
	}
	o, err := c.run(ctx, l, tick, func(ctx context.Context) error { return c.job(ctx, tick) }, abandon)
	c.logFailure(c.key, o)
	wanted := c.wantedRetry(tick, o, before.Retry)
	switch {
	case abandoned:
		c.prepareLateRetry(wanted)
		return nil
	case !o.called:
	case o.err == nil || o.failure() != nil:
		c.finish(o.err)
		c.planRetry(wanted)
	case l.Err() != nil:
		c.finish(errors.New(lostText))
	default:
		c.interrupt(o.cause)
	}
	// The next process reruns the tick if the job was never called, or was interrupted while it still
	// held its lock. If the cause was a pause, the tick is dropped instead.
	interrupted := o.err != nil && o.cause != nil && l.Err() == nil
	repeat := (!o.called || interrupted) && !errors.Is(o.cause, errPaused)
	if !repeat {
		c.complete(ctx, tick, marker)
		c.prepareLateRetry(wanted)
		return nil
	}
	if marker != nil {
		unlock(ctx, marker) // release the tick first, as Leave may close the session at any moment
	}
	c.Next = before.Next
	c.Triggered = before.Triggered
	c.Retry = before.Retry
	c.Successor = c.findSuccessor(ctx)
	c.saveUnder(ctx, c.schedulerLock)
	return err
}

// warnIfOverdue starts a timer that logs a warning if the run of the given tick outlasts the
// schedule's interval. The returned function stops the timer.
func (c *cron) warnIfOverdue(tick time.Time) (end func()) {
	if c.Next.IsZero() {
		return func() {}
	}
	overdue := c.Spawner.AfterFunc(max(c.Next.Sub(tick), slowStop), func() {
		c.Logger.Warn("cron job still running: later ticks wait for it; "+
			"if the run hangs, restart this process, and give the job a timeout", "key", c.key, "tick", tick)
	})
	return func() { overdue.Stop() }
}

// complete records that tick's run is over and should not be rerun immediately.
func (c *cron) complete(ctx context.Context, tick time.Time, marker Lock) {
	if marker != nil {
		c.From = tick
		c.Planned = c.Next
	}
	c.saveUnder(ctx, c.schedulerLock)
	c.discard(ctx, c.control.all(triggerPart)...)
	if marker != nil {
		c.removeMarkers(ctx, tick)
	}
}

// findSuccessor returns the owner ID of the call that should rerun an interrupted tick, or "" if
// there is none. It prefers the newest process, which a rolling update will replace last.
func (c *cron) findSuccessor(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	registered, _ := c.read(ctx, alivePart) // if this fails, any process may rerun the tick
	others := slices.DeleteFunc(registered, func(e entry) bool { return e.Owner == c.header.Owner })
	if len(others) == 0 {
		return ""
	}
	return slices.MaxFunc(others, func(a, b entry) int { return cmp.Compare(a.Rank, b.Rank) }).Owner
}

// yieldsToSuccessor reports whether this RunCron call should release the scheduler lock so that it
// passes to e.Successor, the call chosen to rerun an interrupted tick. Each call yields only once
// per interrupted run, because the successor may have exited.
func (c *cron) yieldsToSuccessor(e entry) bool {
	if e.Successor == "" || e.Successor == c.header.Owner || c.passedState == e.grant.Fence {
		return false
	}
	c.passedState = e.grant.Fence
	return true
}
