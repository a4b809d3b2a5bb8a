package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/session"
)

// A marker records that a tick has started. It is a detached lock on "key@tick", so it outlives its
// process. The holder of key handles one tick and then passes the key on:
//
//  1. It lists the markers. The latest one is the last tick.
//  2. It waits until the next tick is due.
//  3. It takes the marker of that tick, and runs the job.
//  4. It removes the older markers. If the job was interrupted, it removes the new one instead.

// MarkerSuffix is the most bytes that a marker adds to its key.
const MarkerSuffix = len("@2006-01-02T15:04:05.999999999Z")

const (
	markerLifetime = 30 * 24 * time.Hour
	maxClockSkew   = 10 * time.Minute // markers that are further ahead do not count
	maxClockStep   = 2 * time.Hour    // a clock that is set back by less repeats no tick
	clockCheck     = 10 * time.Second // timers ignore corrections of the clock, and suspension
	cleanupTimeout = time.Second      // for changes to older markers after a run
)

// errNoNextTick ends a cron job whose schedule has no next time.
var errNoNextTick = errors.New("the schedule has no next time")

// cron is one call of Cron.
type cron struct {
	*Runner
	key  string
	next func(time.Time) time.Time
	job  func(context.Context, time.Time) error

	// peak is the wall clock's latest reading before any step back. peakAt is its monotonic time.
	peak, peakAt time.Time
	skipped      base.Repeats
}

// Cron implements distlock.Cluster.RunCron. next is the method of the schedule.
func (r *Runner) Cron(ctx context.Context, key string, request session.Request, next func(time.Time) time.Time, job func(context.Context, time.Time) error) error {
	c := &cron{Runner: r, key: key, next: next, job: job}
	c.readClock()
	err := r.untilLeaving(ctx, func(ctx context.Context) error {
		return r.runLocked(ctx, key, request, func(ctx context.Context, l Lock) (time.Duration, error) {
			if err := c.handleTick(ctx, l); !errors.Is(err, base.ErrHeld) {
				return 0, err
			}
			return 0, nil // another process has taken the marker
		})
	})
	if errors.Is(err, errNoNextTick) {
		return nil
	}
	return err
}

func (c *cron) handleTick(ctx context.Context, l Lock) error {
	older, err := c.markers(ctx)
	if err != nil {
		return err
	}
	tick, err := c.awaitTick(ctx, older[len(older)-1], len(older) > 1)
	if err != nil || tick.IsZero() {
		return err
	}
	first, _ := nextAfter(c.next, older[len(older)-1])
	marker, err := c.mark(ctx, tick)
	if err != nil {
		return err
	}
	// Without a majority, mark blocks, and more ticks can pass. The check is not repeated, so that
	// the job also runs if every commit takes longer than its interval.
	now, _ := c.readClock()
	if latest, err := latestDue(c.next, tick, now); err == nil && latest.After(tick) {
		older, tick = append(older, tick), latest
		if marker, err = c.mark(ctx, tick); err != nil {
			return err
		}
	}
	if tick.After(first) {
		c.Logger.Warn("cron ticks missed: only the latest one runs", "key", c.key, "missing", first, "tick", tick)
	}
	if c.run(ctx, l, tick) {
		c.removeMarkers(ctx, older, tick)
	} else {
		unlock(ctx, marker) // first, because Leave may close the session at any moment
		c.restoreMarker(ctx, older[len(older)-1])
	}
	return nil
}

// run runs the job, and reports whether the tick is finished.
func (c *cron) run(ctx context.Context, l Lock, tick time.Time) bool {
	if l.Err() != nil || c.cancelled(ctx) {
		return false
	}
	if next, _ := nextAfter(c.next, tick); !next.IsZero() {
		overdue := time.AfterFunc(max(next.Sub(tick), slowStop), func() {
			c.Logger.Warn("cron job still running: later ticks wait for it", "key", c.key, "tick", tick)
		})
		defer overdue.Stop()
	}
	err := c.call(ctx, c.key, func(ctx context.Context) error { return c.job(ctx, tick) })
	c.logFailure(ctx, c.key, err)
	return err == nil || !c.cancelled(ctx) || l.Err() != nil
}

// readClock returns the wall clock in UTC, and the latest time that a valid marker can have.
func (c *cron) readClock() (now, horizon time.Time) {
	now = c.Now().Round(0).UTC()
	unstepped := c.peak.Add(time.Since(c.peakAt))
	if step := unstepped.Sub(now); step < 0 || step > maxClockStep {
		c.peak, c.peakAt, unstepped = now, time.Now(), now
	}
	return now, unstepped.Add(maxClockSkew)
}

func (c *cron) markerKey(tick time.Time) string {
	return c.key + "@" + tick.UTC().Format(time.RFC3339Nano)
}

func (c *cron) mark(ctx context.Context, tick time.Time) (Lock, error) {
	return c.lock(ctx, c.markerKey(tick), session.Request{Try: true, Detached: markerLifetime, Value: []byte(c.Name), Unmeasured: true})
}

// markers returns the ticks that have a marker, in ascending order. If there is none, it marks the
// present. Otherwise a first tick that is interrupted would be forgotten.
func (c *cron) markers(ctx context.Context) (ticks []time.Time, err error) {
	locks, err := c.Reader.Grants(ctx, c.key+"@")
	if err != nil {
		return nil, err
	}
	now, horizon := c.readClock()
	for _, l := range locks {
		tick, err := time.Parse(time.RFC3339Nano, strings.TrimPrefix(l.Key, c.key+"@"))
		switch {
		case err != nil || c.markerKey(tick) != l.Key: // a key of the application
		case !tick.After(horizon):
			ticks = append(ticks, tick)
		case c.skipped.Due(time.Now()):
			c.Logger.Warn("cron tick from the future ignored: check the clocks of all processes", "key", l.Key)
		}
	}
	if len(ticks) == 0 {
		_, err := c.mark(ctx, now)
		return []time.Time{now}, err
	}
	slices.SortFunc(ticks, time.Time.Compare)
	return ticks, nil
}

// awaitTick waits until a tick after last is due, and returns it. It returns the zero time if the
// clock was set back so far that last is more than maxClockSkew ahead.
//
// unfinished says that the process of last has not removed the older markers. If that process was
// cut off before it started the job, it releases its marker later. The result is then zero too.
func (c *cron) awaitTick(ctx context.Context, last time.Time, unfinished bool) (time.Time, error) {
	tick, err := nextAfter(c.next, last)
	if err == nil && tick.IsZero() {
		err = errNoNextTick
	}
	for ; err == nil; err = ctx.Err() {
		stepped := c.clockChange()
		now, horizon := c.readClock()
		if last.After(horizon) {
			break
		}
		if last.After(now.Add(maxClockSkew)) {
			// This clock was set back. Other processes may ignore last, so they get the key in turn.
			sleep(ctx, min(tick.Sub(last)/2, clockCheck))
			break
		}
		if !tick.After(now) {
			return latestDue(c.next, tick, now)
		}
		if unfinished {
			if holders, err := c.Reader.Holders(ctx, c.markerKey(last)); len(holders) == 0 {
				return time.Time{}, err
			}
			now, _ = c.readClock()
		}
		select {
		case <-time.After(min(tick.Sub(now), clockCheck)):
		case <-stepped:
		case <-ctx.Done():
		}
	}
	return time.Time{}, err
}

// restoreMarker marks last again if its marker has expired, as that of a monthly job does. The next
// process needs it to find the interrupted tick.
func (c *cron) restoreMarker(ctx context.Context, last time.Time) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	_, _ = c.mark(ctx, last) // usually ErrHeld
}

// removeMarkers removes the markers before tick. That fails while their process is cut off, and the
// next run then removes them.
func (c *cron) removeMarkers(ctx context.Context, older []time.Time, tick time.Time) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	for _, old := range slices.Backward(older) {
		// An older marker would have expired if the clocks were right. Other processes rely on it.
		if tick.Sub(old) <= markerLifetime && ctx.Err() == nil {
			_ = c.Force(ctx, c.markerKey(old))
		}
	}
}

// nextAfter calls the schedule. It rejects a result that would cause an endless loop.
func nextAfter(next func(time.Time) time.Time, t time.Time) (time.Time, error) {
	tick := next(t).Round(0).UTC()
	if !tick.IsZero() && !tick.After(t) {
		return time.Time{}, fmt.Errorf("%w schedule: Next(%v) is %v; it must return a later time", base.ErrInvalid, t, tick)
	}
	return tick, nil
}

// latestDue returns the latest tick up to now, given one that has passed. It bisects: a week of
// missed seconds takes about 50 calls of next.
func latestDue(next func(time.Time) time.Time, tick, now time.Time) (time.Time, error) {
	for end := now; tick.Before(end); {
		mid := tick.Add(end.Sub(tick) / 2)
		t, err := nextAfter(next, mid)
		switch {
		case err != nil:
			return time.Time{}, err
		case t.IsZero() || t.After(now):
			end = mid // there is no tick between mid and now
		default:
			tick = t
		}
	}
	return tick, nil
}
