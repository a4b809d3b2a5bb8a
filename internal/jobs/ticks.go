package jobs

import (
	"cmp"
	"context"
	"time"
)

// This file computes a cron job's next run and waits for it. Only the scheduler lock's holder does
// this.

const (
	// maxClockSkew is the clock skew that distlock.Cluster.RunCron tolerates. Markers further in the
	// future are ignored, because otherwise one bad clock could stall the job until that time. Such a
	// marker's tick can therefore run twice.
	maxClockSkew = 10 * time.Minute
	// maxClockStep is how far a clock may be set back without repeating a tick. It covers a clock that
	// is off by an hour because of daylight saving time.
	maxClockStep = 2 * time.Hour
	// clockCheck is the longest we wait without rereading the wall clock. Go's timers don't account
	// for clock adjustments, or for time that the machine spends suspended.
	clockCheck = 10 * time.Second
)

// plan works out the job's next tick from its record and markers, and saves it in the job's state.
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

// findLast determines the time from which to compute the next tick (c.last), and updates c.From,
// using the record and the markers. It reports whether the schedule is new, meaning that either the
// job has no history or the record was written under a different schedule.
func (c *cron) findLast(now, latestValid time.Time) (isNewSchedule bool) {
	// If c.From is later than any valid tick, it came from a wrong clock, so discard it.
	if c.From.After(latestValid) {
		c.From = time.Time{}
	}
	c.last = c.From
	if len(c.marked) > 0 {
		c.last = latest(c.last, c.marked[len(c.marked)-1])
	}
	switch {
	case c.last.IsZero():
		isNewSchedule = true
		c.last = firstBase(c.next, c.firstDueAfter(now))
		c.From = c.last
		c.Next = time.Time{}
	// The job's record has no history, so only the tick markers show which ticks have started. The
	// newest marked tick may still be interrupted and rerun, so treat the one before it as complete,
	// if there is one.
	case c.From.IsZero():
		c.From = c.marked[max(len(c.marked)-2, 0)]
	case !c.keepsPlan():
		isNewSchedule = true
		if c.began.After(c.last) && !c.began.After(latestValid) {
			c.skipTicksBeforeCall()
		}
		c.Next = time.Time{}
	}
	// If a run never finished, its marker is the only evidence that it started. Advance c.From to that
	// run's tick, so that the record still shows it after the marker expires.
	if now.Sub(c.last) > entryRefresh {
		c.From = c.last
	}
	return isNewSchedule
}

// firstDueAfter returns the time after which the ticks of a job without history are due.
//
// If the job has no state at all, an earlier holder may have been cut off while it stored the first
// plan, so we count from when this call registered. None of those ticks has started, or it would
// have a marker. That only holds within one cluster, because markers end with their cluster.
func (c *cron) firstDueAfter(now time.Time) time.Time {
	if len(c.entries) == 0 && c.registration.since.Before(now) {
		return c.registration.since
	}
	return now
}

// keepsPlan reports whether the schedule appears unchanged, meaning that our schedule could have
// produced the planned tick that is stored in the job's record.
func (c *cron) keepsPlan() bool {
	first := c.next(c.From)
	if !c.profile.Random || first.IsZero() || c.Planned.IsZero() {
		return first.Equal(c.Planned)
	}
	// A random schedule never returns the same time twice, so we can't compare ticks for equality.
	// Only treat the schedule as changed if waiting for the stored tick (c.Planned) would skip a whole
	// tick of our schedule.
	second := c.next(first)
	return second.IsZero() || c.Planned.Before(second)
}

// skipTicksBeforeCall handles a schedule change by skipping the new schedule's ticks from before
// this process started scheduling the job (c.began). No process was waiting for those ticks, so
// they aren't due. On entry, c.Next must still be the old schedule's next tick.
func (c *cron) skipTicksBeforeCall() {
	old := c.Next
	first := c.next(c.last)
	// If the new schedule's first tick comes after c.began, don't advance c.last, or we could skip
	// that tick. For example, a schedule of "03:00 plus a delay" returns the next day's tick when
	// asked for the tick after 03:01.
	isSkipped := !first.After(c.began)
	movesIntoPast := isSkipped && !first.IsZero() && old.Sub(first).Abs() < c.next(c.began).Sub(old).Abs()
	switch {
	case c.control.paused() || !old.After(c.last):
	case old.Before(c.began):
		c.miss(old, time.Time{})
	// The schedule change moved the upcoming tick into the past, as when 03:20 is changed to 03:05 at
	// 03:10.
	case movesIntoPast:
		c.miss(first, time.Time{})
	}
	if isSkipped {
		c.last, c.From = c.began, c.began
	}
}

// tickAfter returns the first tick after the given time. For a random schedule it prefers the tick
// stored in the record, so that all processes wait for the same one.
func (c *cron) tickAfter(last time.Time) (time.Time, error) {
	if c.profile.Random && c.Next.After(last) {
		return c.Next, nil
	}
	return nextAfter(c.next, last)
}

// applyPauses returns the time up to which ticks are dropped because the job is or was paused, or
// the zero time if there is no pause to apply. It records the latest resume in c.Resumed, so that
// each resume is only applied once.
func (c *cron) applyPauses(now time.Time) (pausedUntil time.Time) {
	if resume := c.control.latest(resumedPart); resume.grant.Fence > c.Resumed {
		pausedUntil = resume.written()
		c.Resumed = resume.grant.Fence
	}
	// Drop the ticks up to now if the job is still paused. Also cap the resume time at now, since it
	// comes from the leader's clock, which may be ahead of ours.
	if c.control.paused() || pausedUntil.After(now) {
		pausedUntil = now
	}
	return pausedUntil
}

// findNext sets c.Next to the first tick after c.last. It skips any ticks up to skipUntil,
// advancing c.last and c.From to the last one skipped.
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

// miss records and logs that one or more ticks were skipped. The arguments are the earliest skipped
// tick and the tick that runs instead, which is zero if none does.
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

// readClock returns the wall clock time in UTC, and the latest time that a valid tick marker can
// have, allowing for maxClockSkew. If the clock is set back by up to maxClockStep, latestValid
// doesn't move back with it, because markers written before the change must remain valid.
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

// awaitTick waits until a retry or the next tick is due, and returns that time. last is the
// previous tick, and unfinished is true if the job's record doesn't show that tick as complete.
//
// It returns the zero time, so that the caller plans again, in two cases:
//
//   - The clock was set back so far that the previous tick is more than maxClockSkew in the future.
//   - The previous tick is unfinished and its marker has been released. This happens if the process
//     that marked the tick was partitioned before it could start the job.
func (c *cron) awaitTick(ctx context.Context, last time.Time, unfinished bool) (time.Time, error) {
	tick, err := c.tickAfter(last)
	// Wait for the retry if there is one. pruneRetry has already dropped it if a tick comes first.
	tick = cmp.Or(c.Retry.At, tick)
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
			// Our clock was set back, so the previous tick now appears to be far in the future. Other
			// processes may be ignoring that tick for the same reason, and may have an earlier tick to run.
			// Return after a short wait, so that they can take the scheduler lock.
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
