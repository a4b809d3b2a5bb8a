package jobs

import (
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// NextDaily returns the first time after t at which the clocks in loc reach hour:minute on some
// day. If they show that time twice, it is the first of the two. If they skip it, it is the moment
// of the change.
func NextDaily(t time.Time, hour, minute int, loc *time.Location) time.Time {
	year, month, day := t.In(loc).Date()
	for ; ; day++ {
		if tick := firstReaching(time.Date(year, month, day, hour, minute, 0, 0, time.UTC), loc); tick.After(t) {
			return tick
		}
	}
}

// firstReaching returns the first moment at which the clocks in loc show what a clock in UTC shows
// at reading, or a later time. time.Date makes no promise for such a time near a change.
func firstReaching(reading time.Time, loc *time.Location) time.Time {
	for from := reading.Add(-24 * time.Hour).In(loc); ; { // no zone is a day ahead of UTC
		_, offset := from.Zone()
		_, until := from.ZoneBounds()
		at := latest(from, reading.Add(-time.Duration(offset)*time.Second))
		if !until.After(from) { // the zone has no end, or its rule gives a wrong one on 31 December
			until = from.Add(time.Hour)
		}
		if at.Before(until) {
			return at.UTC()
		}
		from = until
	}
}

// firstBase returns the time after which the first tick of a job without a record is due. That is
// now, unless the schedule is an interval that counts from its argument. An interval counts from
// one of its multiples, or else restarts that lose the record could postpone it forever.
func firstBase(next func(time.Time) time.Time, now time.Time) time.Time {
	t := now.Truncate(time.Second)
	interval := next(t).Sub(t)
	if interval <= 0 {
		return now
	}
	for _, probe := range []time.Time{t.Add(time.Second), t.Truncate(interval)} {
		if next(probe).Sub(probe) != interval {
			return now
		}
	}
	return now.Truncate(interval)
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
