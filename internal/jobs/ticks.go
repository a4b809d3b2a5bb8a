package jobs

import (
	"cmp"
	"context"
	"time"
)

// This file finds the next run of a cron job, and waits for it. Only the holder of the turn does.

const (
	// maxClockSkew is the difference between clocks that distlock.Cluster.RunCron tolerates. Markers
	// that are further ahead do not count, because one wrong clock would stop the job until that time.
	// The tick of such a marker can therefore run twice.
	maxClockSkew = 10 * time.Minute
	// maxClockStep is how far a clock may be set back without repeating a tick. It covers a clock that
	// is wrong by the hour of daylight saving time.
	maxClockStep = 2 * time.Hour
	// clockCheck is the longest wait without a look at the wall clock, because Go's timers ignore
	// corrections of that clock, and the time in which the machine is suspended.
	clockCheck = 10 * time.Second
)

// plan reads the markers, sets c.last, and records the next tick.
func (c *cron) plan(ctx context.Context) (err error) {
	c.marked, err = c.markers(ctx)
	if err != nil {
		return err
	}
	now, latestValid := c.readClock()
	c.reportUnrecorded(now)
	takenOverAt := c.applyTakeover(now, latestValid)
	isNewSchedule := c.findLast(now, latestValid)
	pausedUntil := c.applyPauses(now)
	if err := c.findNext(latest(pausedUntil, takenOverAt)); err != nil {
		return err
	}
	c.Planned = c.Next
	if !c.From.Equal(c.last) {
		c.Planned = c.next(c.From).UTC()
	}
	c.Manual = c.manual
	c.Never = c.Next.IsZero() && !c.manual && (isNewSchedule || c.Never)
	c.acceptLateRetries()
	c.pruneRetry(pausedUntil)
	if c.triggered() && now.Sub(c.savedAt) > triggerRefresh {
		c.savedAt = time.Time{}
	}
	if err := c.save(ctx); err != nil {
		return err
	}
	c.discardLateRetries(ctx)
	return nil
}

// findLast sets c.last and c.From from the record and the markers. It reports whether the schedule
// is new: either nothing is known about the job, or the record is that of another schedule.
func (c *cron) findLast(now, latestValid time.Time) (isNewSchedule bool) {
	if c.From.After(latestValid) { // a clock was wrong
		c.From = time.Time{}
	}
	c.last = c.From
	if len(c.marked) > 0 {
		c.last = latest(c.last, c.marked[len(c.marked)-1])
	}
	switch {
	case c.last.IsZero():
		isNewSchedule = true
		c.last = firstBase(c.next, now)
		c.From = c.last
		c.Next = time.Time{}
	case c.From.IsZero(): // the last of several markers may belong to a run that is interrupted later
		c.From = c.marked[max(len(c.marked)-2, 0)]
	case !c.keepsPlan():
		isNewSchedule = true
		if c.began.After(c.last) && !c.began.After(latestValid) {
			c.skipTicksBeforeCall()
		}
		c.Next = time.Time{}
	}
	// If a run never ended, only its marker shows that it has started. The record takes that over,
	// because the marker will expire.
	if now.Sub(c.last) > entryRefresh {
		c.From = c.last
	}
	return isNewSchedule
}

// keepsPlan reports whether the tick that the record has planned may come from this schedule.
func (c *cron) keepsPlan() bool {
	first := c.next(c.From)
	if !c.profile.Random || first.IsZero() || c.Planned.IsZero() {
		return first.Equal(c.Planned)
	}
	// A random schedule never repeats a time, so only a plan that skips a whole tick shows a change.
	second := c.next(first)
	return second.IsZero() || c.Planned.Before(second)
}

// skipTicksBeforeCall begins a new schedule. None of its ticks from before this call is due,
// because nobody waited for them. c.Next is still that of the old schedule.
func (c *cron) skipTicksBeforeCall() {
	old := c.Next
	first := c.next(c.last)
	// If the first tick is still to come, c.last stays. A schedule that adds a delay to 03:00 would
	// answer a question from 03:01 with the next day.
	isSkipped := !first.After(c.began)
	movesIntoPast := isSkipped && !first.IsZero() && old.Sub(first).Abs() < c.next(c.began).Sub(old).Abs()
	switch {
	case c.control.paused() || !old.After(c.last):
	case old.Before(c.began):
		c.miss(old, time.Time{})
	case movesIntoPast: // as at 03:10, when 03:20 becomes 03:05
		c.miss(first, time.Time{})
	}
	if isSkipped {
		c.last, c.From = c.began, c.began
	}
}

// tickAfter returns the first tick after last. Of a random schedule, the time counts that the
// record has, so that all processes wait for the same one.
func (c *cron) tickAfter(last time.Time) (time.Time, error) {
	if c.profile.Random && c.Next.After(last) {
		return c.Next, nil
	}
	return nextAfter(c.next, last)
}

// applyPauses notes the latest resume in c.Resumed. It returns the time up to which a pause drops
// the ticks, or the zero time if no pause has to be applied.
func (c *cron) applyPauses(now time.Time) (pausedUntil time.Time) {
	if resume := c.control.latest(resumedPart); resume.grant.Fence > c.Resumed {
		pausedUntil = resume.written()
		c.Resumed = resume.grant.Fence
	}
	if c.control.paused() || pausedUntil.After(now) { // the leader's clock may be ahead
		pausedUntil = now
	}
	return pausedUntil
}

// findNext sets c.Next to the first tick after c.last. It skips the ticks up to skipUntil, and
// then moves c.last and c.From to the last of them.
func (c *cron) findNext(skipUntil time.Time) (err error) {
	c.Next, err = c.tickAfter(c.last)
	if err != nil {
		return err
	}
	if c.Next.IsZero() || c.Next.After(skipUntil) {
		return nil
	}
	c.last, err = latestDue(c.next, c.Next, skipUntil)
	if err != nil {
		return err
	}
	c.Next, err = nextAfter(c.next, c.last)
	if err != nil {
		return err
	}
	c.From = c.last
	return nil
}

func (c *cron) triggered() bool {
	return c.control.latest(triggerPart).grant.Fence > c.Triggered && !c.control.paused()
}

// isDue reports whether a run that is planned for t may start. The zero time is never due.
func (c *cron) isDue(t time.Time) bool {
	now, _ := c.readClock()
	return !t.IsZero() && !t.After(now) && !c.control.paused()
}

func (c *cron) due() bool { return c.isDue(c.Next) || c.isDue(c.Retry.At) || c.triggered() }

// miss records that the ticks from first on do not run. tick is the one that runs instead, if any.
func (c *cron) miss(first, tick time.Time) {
	c.Missed = first
	c.countMissed()
	if tick.IsZero() {
		c.Logger.Warn("cron ticks missed: the schedule has changed since; trigger the job if their work is still needed",
			"key", c.key, "missing", first)
	} else {
		c.Logger.Warn("cron ticks missed: only the latest one runs; if this persists, check for long runs, crashes or clock skew",
			"key", c.key, "missing", first, "tick", tick)
	}
}

// readClock returns the wall clock in UTC, and the latest time that a valid marker can have. The
// second result ignores that the clock was set back by up to maxClockStep, because the markers from
// before that step must still count.
func (c *cron) readClock() (now, latestValid time.Time) {
	now = c.wall()
	unstepped := c.peak.Add(time.Since(c.peakAt))
	if step := unstepped.Sub(now); step < 0 || step > maxClockStep {
		c.peak = now
		c.peakAt = time.Now()
		unstepped = now
	}
	return now, unstepped.Add(maxClockSkew)
}

// awaitTick waits until the retry or a tick after last is due, and returns that time. It returns
// the zero time if the clock was set back so far that last is more than maxClockSkew ahead.
//
// unfinished says that the record does not have the end of last. If its process was cut off before
// it started the job, it releases its marker later. The result is then zero too.
func (c *cron) awaitTick(ctx context.Context, last time.Time, unfinished bool) (time.Time, error) {
	tick, err := c.tickAfter(last)
	tick = cmp.Or(c.Retry.At, tick) // a retry is kept only if it comes first
	if err == nil && tick.IsZero() {
		if !c.manual {
			return time.Time{}, errNoNextTick
		}
		<-ctx.Done()
		return time.Time{}, ctx.Err()
	}
	timer := time.NewTimer(clockCheck)
	defer timer.Stop()
	for ; err == nil; err = ctx.Err() {
		stepped := c.clockChange()
		now, latestValid := c.readClock()
		if last.After(latestValid) {
			break
		}
		if last.After(now.Add(maxClockSkew)) {
			// This clock was set back. This process passes the turn on, because other processes may ignore
			// last, and then have a tick that is due.
			sleep(ctx, min(tick.Sub(last).Abs()/2, clockCheck))
			break
		}
		if !tick.After(now) {
			return latestDue(c.next, tick, now)
		}
		if unfinished {
			if holders, err := c.Reader.Holders(ctx, markerKey(c.key, last)); len(holders) == 0 {
				return time.Time{}, err
			}
			now, _ = c.readClock()
		}
		timer.Reset(min(tick.Sub(now), clockCheck))
		select {
		case <-timer.C:
		case <-stepped:
		case <-ctx.Done():
		}
	}
	return time.Time{}, err
}
