package jobs

import (
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// NextDaily returns the next daily occurrence of hour:minute in loc after t. If a daylight saving
// change repeats that time, the first occurrence is used. If a change skips it, the moment of the
// change is used.
func NextDaily(t time.Time, hour, minute int, loc *time.Location) time.Time {
	year, month, day := t.In(loc).Date()
	for ; ; day++ {
		if tick := firstReaching(time.Date(year, month, day, hour, minute, 0, 0, time.UTC), loc); tick.After(t) {
			return tick
		}
	}
}

// firstReaching returns the first instant at which clocks in loc show the given date and time, or a
// later one. The date and time are passed as a UTC value. We can't use time.Date, whose result is
// unspecified around zone transitions.
func firstReaching(reading time.Time, loc *time.Location) time.Time {
	// Start a day early, which is early enough because no zone is a full day ahead of UTC.
	for from := reading.Add(-24 * time.Hour).In(loc); ; {
		_, offset := from.Zone()
		_, until := from.ZoneBounds()
		at := latest(from, reading.Add(-time.Duration(offset)*time.Second))
		// The zone has no further transition, or ZoneBounds returned a wrong result, as it can on 31
		// December. Advance an hour at a time instead.
		if !until.After(from) {
			until = from.Add(time.Hour)
		}
		if at.Before(until) {
			return at.UTC()
		}
		from = until
	}
}

// firstBase returns the time from which to compute the first tick of a job that has no record. That
// is normally now. If the schedule just adds a fixed interval to its argument, we round down to a
// multiple of the interval, or else restarts that lose the record could postpone the job forever.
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

// latestDue returns the latest tick at or before now, given any tick that has already passed.
//
// A schedule such as "@every 24h" counts from its argument, so calling it with any time other than
// a tick would move all later ticks. We therefore go from tick to tick until one shows that the
// schedule doesn't do that.
func latestDue(next func(time.Time) time.Time, tick, now time.Time) (time.Time, error) {
	for range maxWalk {
		if !tick.Before(now) {
			return tick, nil
		}
		t, err := nextAfter(next, tick)
		switch {
		case err != nil:
			return time.Time{}, err
		case t.IsZero() || t.After(now):
			return tick, nil
		case next(tick.Add(t.Sub(tick) / 2)).Equal(t):
			return searchDue(next, t, now)
		}
		tick = t
	}
	return searchDue(next, tick, now)
}

// maxWalk is how many ticks latestDue visits at most. It covers a tick every minute for as long as
// a job's record lasts. A faster schedule may move after that many, by less than its interval.
const maxWalk = int(entryLifetime / time.Minute)

// searchDue is latestDue for a schedule whose ticks are fixed times. It uses binary search, so a
// week of missed one-second ticks takes about 50 calls to next.
func searchDue(next func(time.Time) time.Time, tick, now time.Time) (time.Time, error) {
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
