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

// The processes of a cron job must not each run the same tick. So they queue for a lock, the turn.
// Its holder handles one run and passes the turn on:
//
//  1. It reads the record and the markers, and waits until the next run is due (ticks.go).
//  2. It locks key, and reads the markers again. Release v0.1.0 knows only key and the markers.
//  3. It takes the marker of the tick (markers.go), and runs the job.
//  4. It removes the older markers. If the job was interrupted, it removes the new one instead.

// errNoNextTick ends a cron job whose schedule has no next time.
var errNoNextTick = errors.New("the schedule has no next time")

// Schedule says when a cron job is due.
type Schedule struct {
	Next   func(time.Time) time.Time
	Manual bool // the job waits for triggers if it has no next time
}

// cron is one call of Cron.
type cron struct {
	*unit
	request session.Request
	next    func(time.Time) time.Time
	manual  bool
	job     func(context.Context, time.Time) error
	began   time.Time // when this call began, on the wall clock

	// peak is the wall clock's latest reading before any step back. peakAt is its monotonic time.
	peak, peakAt time.Time
	skipped      base.Repeats

	registration registration // shows the age of this process and the profile to the others
	passedState  uint64       // the fence of the last state whose run this call has left to its heir
	lateRetry    *entry       // a request that this call has yet to write; see lateretry.go
	comparison

	// The turn, and what its holder has read last.
	turn    Lock
	control record
	marked  []time.Time // the ticks that have a marker, in ascending order
	last    time.Time   // the next tick is the first one after it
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
		defer c.registration.end(ctx)
		for !r.cancelled(ctx) {
			turn, err := c.awaitTurn(ctx)
			if err == nil {
				err = r.runOnce(ctx, turn, c.useTurn)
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

// awaitTurn waits for the turn, and keeps the registration of this call up to date meanwhile.
func (c *cron) awaitTurn(ctx context.Context) (Lock, error) {
	if err := c.register(ctx); err != nil {
		return nil, err
	}
	request, err := c.describe(entry{}, session.Request{Async: true})
	if err != nil {
		return nil, err
	}
	return c.lockWhile(ctx, c.prefix+turnPart, request, &c.registration.lock, c.review.C, func() (bool, error) {
		c.review.Reset(reviewInterval)
		if err := c.register(ctx); err != nil {
			return false, err
		}
		return true, c.compareWithHolder(ctx)
	})
}

// useTurn is the runFunc of the turn.
func (c *cron) useTurn(ctx context.Context, turn Lock) (time.Duration, error) {
	defer c.listener.close(ctx)
	c.turn = turn
	rec, err := c.readState(ctx)
	if err != nil || c.leavesToHeir(rec.latest(c.part)) {
		return 0, err
	}
	c.load(rec)
	c.Heir = "" // this call takes the run, so no later holder needs to pass it on
	if err := c.compareWithPlanner(ctx, rec.latest(c.part).Owner); err != nil {
		return 0, err
	}
	if err := c.handleNextRun(ctx); !errors.Is(err, base.ErrHeld) {
		return 0, err
	}
	return 0, nil // another process has taken the marker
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
	if err := c.awaitRecovery(ctx); err != nil {
		return err
	}
	// The wait needs a regular check, because a holder of release v0.1.0 runs ticks and notifies
	// nobody.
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

// readControl reads what operators have written. The caller then plans the next tick.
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

// dropStaleTrigger drops a trigger that has waited for too long while the job had no process.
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

// beginRun returns the tick of the run that is due: the latest tick of the schedule, or else that
// of the retry, or else the present time. Only the first kind has a marker. All satisfy a trigger.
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
		c.Next, _ = nextAfter(c.next, tick) // the next plan reports the error
		c.Retry = retry{}
	case c.isDue(c.Retry.At):
		tick = c.Retry.Tick
		c.Retry = retry{}
	}
	c.Triggered = max(c.Triggered, c.control.latest(triggerPart).grant.Fence)
	return tick, marker, nil
}

// runDue runs the job under l, and records the result.
func (c *cron) runDue(ctx context.Context, l Lock) error {
	before := c.state
	tick, marker, err := c.beginRun(ctx)
	if err != nil {
		return err
	}
	endWarning := c.warnIfOverdue(tick)
	defer endWarning()
	// A job that hangs cannot be stopped, but without its lock it must not hold up the later ticks.
	abandoned := false
	abandon := func(context.Context) {
		abandoned = true
		endWarning()
		c.finish(errors.New(lostText))
		c.complete(ctx, tick, marker)
		c.listener.close(ctx)
		c.registration.end(ctx)
		unlock(ctx, c.turn)
	}
	o, err := c.run(ctx, l, tick, func(ctx context.Context) error { return c.job(ctx, tick) }, abandon)
	c.logFailure(c.key, o)
	wanted := c.wantedRetry(tick, o)
	switch {
	case abandoned:
		c.noteLateRetry(wanted)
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
	// The next process repeats a tick whose job was not called, or was interrupted while it still had
	// its lock. A pause drops the tick instead.
	interrupted := o.err != nil && o.cause != nil && l.Err() == nil
	repeat := (!o.called || interrupted) && !errors.Is(o.cause, errPaused)
	if !repeat {
		c.complete(ctx, tick, marker)
		c.noteLateRetry(wanted)
		return nil
	}
	if marker != nil {
		unlock(ctx, marker) // first, because Leave may close the session at any moment
	}
	c.Next = before.Next
	c.Triggered = before.Triggered
	c.Retry = before.Retry
	c.Heir = c.findHeir(ctx)
	c.saveUnder(ctx, c.turn)
	return err
}

// warnIfOverdue logs a warning if the run of tick outlasts the interval, unless end is called.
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

// complete records that the run of tick is over, and is not to be repeated at once.
func (c *cron) complete(ctx context.Context, tick time.Time, marker Lock) {
	if marker != nil {
		c.From = tick
		c.Planned = c.Next
	}
	c.saveUnder(ctx, c.turn)
	c.discard(ctx, c.control.all(triggerPart)...)
	if marker != nil {
		c.removeMarkers(ctx, tick)
	}
}

// findHeir returns the call that should repeat an interrupted run, or "". It is the one in the
// newest process, which a rolling update replaces last.
func (c *cron) findHeir(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	registered, _ := c.read(ctx, alivePart) // without an answer, any process may repeat the run
	others := slices.DeleteFunc(registered, func(e entry) bool { return e.Owner == c.header.Owner })
	if len(others) == 0 {
		return ""
	}
	return slices.MaxFunc(others, func(a, b entry) int { return cmp.Compare(a.Rank, b.Rank) }).Owner
}

// leavesToHeir reports whether this call passes the turn on, so that it reaches the heir of the
// interrupted run in e. A call does that only once for each run, because the heir may have stopped.
func (c *cron) leavesToHeir(e entry) bool {
	if e.Heir == "" || e.Heir == c.header.Owner || c.passedState == e.grant.Fence {
		return false
	}
	c.passedState = e.grant.Fence
	return true
}
