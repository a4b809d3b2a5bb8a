package distlock

import (
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/input"
	"github.com/godistlock/distlock/internal/jobs"
)

// Schedule tells RunCron when a job is due. Every, Daily, AnyOf and Manual return a Schedule, and
// so do the parsers of github.com/robfig/cron/v3 and github.com/hashicorp/cronexpr. With CRON_TZ,
// the former skips or repeats a time when clocks change.
//
// For a random delay, keep the ticks fixed and let the job wait. Otherwise all processes follow the
// first delay that one of them has drawn.
type Schedule interface {
	// Next returns the first time after t at which the job is due, or the zero time if there is
	// none. t is in UTC, so a schedule without a time zone means UTC in every process. One call of
	// RunCron never calls Next concurrently, but two calls that share a Schedule can.
	//
	// Next should give the same answer to the same t, in all processes. RunCron compares their
	// answers for times up to a year ahead, and warns if they differ.
	Next(t time.Time) time.Time
}

// Every returns a Schedule that is due at each multiple of d in UTC: Every(time.Hour) on the hour,
// Every(24*time.Hour) at midnight. If d is less than one second, RunCron returns ErrInvalid.
func Every(d time.Duration) Schedule { return every(d) }

type every time.Duration

func (e every) Next(t time.Time) time.Time { return t.Truncate(time.Duration(e)).Add(time.Duration(e)) }

const minEvery = time.Second

// Daily returns a Schedule that is due once each day at that time in loc, also on the two days when
// clocks change. A time that the clocks skip is due at the moment of the change, and one that they
// show twice is due the first time. RunCron returns ErrInvalid if hour is not 0 to 23, minute is
// not 0 to 59, or loc is nil.
func Daily(hour, minute int, loc *time.Location) Schedule { return daily{hour, minute, loc} }

type daily struct {
	hour, minute int
	loc          *time.Location
}

func (d daily) Next(t time.Time) time.Time {
	if len(d.check()) > 0 {
		return time.Time{}
	}
	return jobs.NextDaily(t, d.hour, d.minute, d.loc)
}

func (d daily) check() (errs input.Errors) {
	if d.hour < 0 || d.hour > 23 {
		errs.Invalid("hour of Daily", d.hour, "it must be 0 to 23")
	}
	if d.minute < 0 || d.minute > 59 {
		errs.Invalid("minute of Daily", d.minute, "it must be 0 to 59")
	}
	if d.loc == nil {
		errs.Invalid("location of Daily", "nil", "use time.UTC or the result of time.LoadLocation")
	}
	return errs
}

// Manual returns a Schedule that is never due. RunCron keeps running with it, and the job runs when
// TriggerJob is called.
func Manual() Schedule { return manual{} }

type manual struct{}

func (manual) Next(time.Time) time.Time { return time.Time{} }

// AnyOf returns a Schedule that is due whenever one of the schedules is. A time that several of
// them share is one tick. If one of them is Manual, RunCron keeps running after the last tick.
// RunCron returns ErrInvalid if there is no schedule, or if one of them is invalid.
//
// A schedule that counts an interval from its argument counts from the latest tick of any of them.
// Use Every in its place.
func AnyOf(schedules ...Schedule) Schedule { return &anyOf{slices.Clone(schedules)} }

// anyOf is used as a pointer, so that callers can compare any two Schedules of this package.
type anyOf struct{ schedules []Schedule }

func (a *anyOf) Next(t time.Time) (first time.Time) {
	for _, s := range a.schedules {
		if s == nil {
			continue
		}
		if next := s.Next(t); !next.IsZero() && (first.IsZero() || next.Before(first)) {
			first = next
		}
	}
	return first
}

// checkSchedule returns what is wrong with s.
func checkSchedule(s Schedule) (errs input.Errors) {
	switch s := s.(type) {
	case nil:
		errs.Invalid("Schedule", "nil", "use Every, Daily, Manual or a cron parser")
	case every:
		if time.Duration(s) < minEvery {
			errs.Invalid("Every", time.Duration(s), "it must be at least %v", minEvery)
		}
	case daily:
		errs = s.check()
	case *anyOf:
		if len(s.schedules) == 0 {
			errs.Invalid("AnyOf", "without schedules", "pass at least one, or use Manual")
		}
		for _, part := range s.schedules {
			errs = append(errs, checkSchedule(part)...)
		}
	}
	return errs
}

// isManual reports whether s is Manual or includes it.
func isManual(s Schedule) bool {
	if a, isAnyOf := s.(*anyOf); isAnyOf {
		return slices.ContainsFunc(a.schedules, isManual)
	}
	_, is := s.(manual)
	return is
}
