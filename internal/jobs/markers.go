package jobs

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/session"
)

// A marker records that a tick has started. It is a detached lock on "key@tick", so it outlives the
// process that acquired it.
//
// Invariant: a process acquires a scheduled tick's marker before it starts the job. If it acquired
// the marker after the run, a crash would repeat the tick. The marker is an exclusive lock
// requested without waiting, so a second process gets ErrHeld and skips the tick. The marker stays
// in place until it expires or a later tick completes, unless its own tick has to be rerun (see
// runDue).

// MarkerSuffix is the maximum number of bytes appended to a cron job's key to form a marker, the
// key that records that a tick has started.
const MarkerSuffix = len("@2006-01-02T15:04:05.999999999Z")

// markerLifetime is how long the cluster remembers that a tick has started. If a job has no process
// for longer than this, its last tick is forgotten and it won't catch up on a missed one.
const markerLifetime = entryLifetime

// unrecordedText is the Run.Err of a tick that some process marked as started without recording a
// run.
const unrecordedText = "a process has claimed this tick and recorded no run, so it may not have run"

func markerKey(job string, tick time.Time) string {
	return job + "@" + tick.UTC().Format(time.RFC3339Nano)
}

// markedTick parses key as a marker ("job@time") of the given job, and returns the tick that it
// marks as started. isMarker is false if key is just an application key.
func markedTick(job, key string) (tick time.Time, isMarker bool) {
	tick, err := time.Parse(time.RFC3339Nano, strings.TrimPrefix(key, job+"@"))
	return tick, err == nil && markerKey(job, tick) == key
}

func (c *cron) mark(ctx context.Context, tick time.Time) (Lock, error) {
	return c.lock(ctx, markerKey(c.key, tick), session.Request{Try: true, Detached: markerLifetime, Value: []byte(c.Name), Unmeasured: true})
}

// markers returns the ticks that are marked as started, in ascending order.
func (c *cron) markers(ctx context.Context) (ticks []time.Time, err error) {
	locks, err := c.Reader.Grants(ctx, c.key+"@")
	if err != nil {
		return nil, err
	}
	_, latestValid := c.readClock()
	for _, l := range locks {
		switch tick, isMarker := markedTick(c.key, l.Key); {
		case !isMarker:
		case !tick.After(latestValid):
			ticks = append(ticks, tick)
		case c.futureTickLog.Allow(time.Now()):
			c.Logger.Warn("cron tick from the future ignored: check the clocks of all processes, because ticks can run twice; "+
				"if a clock was ahead, force-unlock this key, or its tick will count as done", "key", l.Key)
		}
	}
	slices.SortFunc(ticks, time.Time.Compare)
	return ticks, nil
}

// markDue marks the latest tick that is due as started, by acquiring that tick's marker lock.
func (c *cron) markDue(ctx context.Context) (tick time.Time, marker Lock, err error) {
	// Acquiring a marker blocks while there is no quorum, so a later tick may be due by the time it
	// succeeds. Check for that only once, so that the job still runs even if every commit takes longer
	// than the interval between ticks.
	for range 2 {
		now, _ := c.readClock()
		due, err := latestDue(c.next, latest(tick, c.Next), now)
		if err != nil || !due.After(tick) {
			return tick, marker, err
		}
		if marker != nil {
			c.marked = append(c.marked, tick)
		}
		tick = due
		marker, err = c.mark(ctx, tick)
		if err != nil {
			return tick, nil, err
		}
	}
	return tick, marker, nil
}

// missUnrecorded records a missed tick if the latest tick with a marker has no run in the state.
// This happens when a process crashes after acquiring the marker but before recording the start of
// the run. The marker then prevents the tick from running, and the miss would otherwise go
// unnoticed.
func (s *state) missUnrecorded(marked, now time.Time) (isMissed bool) {
	if s.Next.IsZero() || s.Next.After(marked) || !marked.After(s.From) {
		return false
	}
	s.Missed = s.Next
	if s.Failures == 0 { // don't overwrite a real failure's error
		s.Last = unknownRun(s.Next, now, unrecordedText)
	}
	return true
}

// reportUnrecorded counts and logs a missed tick if some process claimed the latest tick but never
// recorded a run for it. The scheduler lock's holder calls it before planning the next tick.
func (c *cron) reportUnrecorded(now time.Time) {
	if len(c.marked) > 0 && c.missUnrecorded(c.marked[len(c.marked)-1], now) {
		c.countMissed()
		c.Logger.Warn("cron ticks missed: a process claimed a tick but recorded no run; "+
			"trigger the job if its work is incomplete", "key", c.key, "missing", c.Missed)
	}
}

// removeMarkers releases the marker locks of the ticks before the given one. Removal fails while
// the process that acquired a marker is partitioned, in which case the next run tries again.
func (c *cron) removeMarkers(ctx context.Context, tick time.Time) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	for _, old := range slices.Backward(c.marked) {
		// If a marker appears to be older than markerLifetime, it should have expired, so some process's
		// clock is wrong. Keep the marker, because processes whose clock differs from ours rely on it.
		if tick.Sub(old) <= markerLifetime && ctx.Err() == nil {
			_ = c.Force(ctx, markerKey(c.key, old))
		}
	}
}
