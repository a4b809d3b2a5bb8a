package jobs

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/session"
)

// A marker records that a tick has started. It is a detached lock on "key@tick", so it outlives its
// process.

// MarkerSuffix is the most bytes that a marker adds to its key.
const MarkerSuffix = len("@2006-01-02T15:04:05.999999999Z")

// markerLifetime is how long the cluster remembers that a tick has started. If a job has no process
// for longer, its last tick is forgotten, and a missed tick is not made up.
const markerLifetime = entryLifetime

// unrecordedText is the Run.Err of a tick that has only a marker.
const unrecordedText = "a process has claimed this tick and recorded no run, so it may not have run"

func markerKey(job string, tick time.Time) string {
	return job + "@" + tick.UTC().Format(time.RFC3339Nano)
}

// markedTick returns the tick of a marker of job. isMarker is false for a key of the application.
func markedTick(job, key string) (tick time.Time, isMarker bool) {
	tick, err := time.Parse(time.RFC3339Nano, strings.TrimPrefix(key, job+"@"))
	return tick, err == nil && markerKey(job, tick) == key
}

func (c *cron) mark(ctx context.Context, tick time.Time) (Lock, error) {
	return c.lock(ctx, markerKey(c.key, tick), session.Request{Try: true, Detached: markerLifetime, Value: []byte(c.Name), Unmeasured: true})
}

// markers returns the ticks that have a marker, in ascending order.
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
		case c.skipped.Due(time.Now()):
			c.Logger.Warn("cron tick from the future ignored: check the clocks of all processes, because ticks can run twice; "+
				"if a clock was ahead, force-unlock this key, or its tick will count as done", "key", l.Key)
		}
	}
	slices.SortFunc(ticks, time.Time.Compare)
	return ticks, nil
}

// markDue takes the marker of the latest tick that is due.
func (c *cron) markDue(ctx context.Context) (tick time.Time, marker Lock, err error) {
	// Without a majority, mark blocks, and more ticks can pass. The check is repeated only once, so
	// that the job also runs if every commit takes longer than its interval.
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

// missUnrecorded records a miss if the state has no run for marked, the latest tick with a marker.
// A process takes the marker before it records the start of the run. If it dies in between, the
// marker keeps the tick from running, and nothing else would show that.
func (s *state) missUnrecorded(marked, now time.Time) (isMissed bool) {
	if s.Next.IsZero() || s.Next.After(marked) || !marked.After(s.From) {
		return false
	}
	s.Missed = s.Next
	if s.Failures == 0 { // the error of a failure is worth more
		s.Last = unknownRun(s.Next, now, unrecordedText)
	}
	return true
}

// reportUnrecorded is missUnrecorded for the holder of the turn, before it plans.
func (c *cron) reportUnrecorded(now time.Time) {
	if len(c.marked) > 0 && c.missUnrecorded(c.marked[len(c.marked)-1], now) {
		c.countMissed()
		c.Logger.Warn("cron ticks missed: a process claimed a tick but recorded no run; "+
			"trigger the job if its work is incomplete", "key", c.key, "missing", c.Missed)
	}
}

// removeMarkers removes the markers before tick. That fails while their process is cut off, and the
// next run then removes them.
func (c *cron) removeMarkers(ctx context.Context, tick time.Time) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	for _, old := range slices.Backward(c.marked) {
		// A marker that is older than its lifetime shows that a clock is wrong. It stays, because the
		// processes with the other time rely on it.
		if tick.Sub(old) <= markerLifetime && ctx.Err() == nil {
			_ = c.Force(ctx, markerKey(c.key, old))
		}
	}
}
