package jobs

import (
	"errors"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
)

var midnight = time.Date(2026, 12, 18, 0, 0, 0, 0, time.UTC)

func multiplesOf(d time.Duration) func(time.Time) time.Time {
	return func(t time.Time) time.Time { return t.Truncate(d).Add(d) }
}

func unitAt(now func() time.Time) *unit { return &unit{store: store{Runner: &Runner{Now: now}}} }

func TestCronRunsTheLatestMissedTickOrWaitsForTheNext(t *testing.T) {
	const hour, week = time.Hour, 7 * 24 * time.Hour
	hourly := multiplesOf(hour)
	// untilTwo is hourly until 02:00, and returns then afterwards.
	untilTwo := func(then time.Time) func(time.Time) time.Time {
		return func(t time.Time) time.Time {
			if t.Sub(midnight) >= 2*hour {
				return then
			}
			return hourly(t)
		}
	}
	// relative counts from its argument, like robfig's cron.Every.
	relative := func(t time.Time) time.Time { return t.Add(hour).Truncate(time.Second) }
	zoned := func(t time.Time) time.Time { return hourly(t).In(time.FixedZone("east", 3600)) }
	for _, tc := range []struct {
		name            string
		next            func(time.Time) time.Time
		last, now, want time.Duration // after midnight
		err             error
	}{
		{name: "nothing missed", next: hourly, now: hour / 2, want: hour},
		{name: "due now", next: hourly, now: hour, want: hour},
		{name: "three missed", next: hourly, now: 4*hour - 1, want: 3 * hour},
		{name: "the third is due now", next: hourly, now: 3 * hour, want: 3 * hour},
		{name: "a week of seconds", next: multiplesOf(time.Second), now: week + time.Second/2, want: week},
		{name: "last after now", next: hourly, last: hour, now: 51 * time.Minute, want: 2 * hour},
		{name: "another zone", next: zoned, now: 3 * hour, want: 3 * hour},
		{name: "final tick missed", next: untilTwo(time.Time{}), now: week, want: 2 * hour},
		{name: "no next time", next: untilTwo(time.Time{}), last: 2 * hour, now: week, err: errNoNextTick},
		{name: "relative, a little late", next: relative, now: hour + time.Minute, want: hour},
		{name: "relative, three missed", next: relative, now: 3 * hour, want: 3 * hour},
		{name: "does not advance", next: func(t time.Time) time.Time { return t }, err: base.ErrInvalid},
		{name: "goes back later", next: untilTwo(midnight), now: week, err: base.ErrInvalid},
	} {
		t.Run(tc.name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				began := time.Now()
				calls := 0
				c := cron{
					unit: unitAt(func() time.Time { return midnight.Add(tc.now + time.Since(began)) }),
					next: func(after time.Time) time.Time {
						if calls++; calls > 60 || after.Location() != time.UTC {
							t.Fatalf("call %d of Next has %v; want at most 60 calls, in UTC", calls, after)
						}
						return tc.next(after)
					},
				}
				got, err := c.awaitTick(t.Context(), midnight.Add(tc.last), false)
				if !errors.Is(err, tc.err) {
					t.Fatalf("the error is %v, want %v", err, tc.err)
				}
				if want := midnight.Add(tc.want); err == nil && (!got.Equal(want) || got.Location() != time.UTC) {
					t.Errorf("the tick is %v, want %v", got, want)
				}
				if waited, want := time.Since(began), max(0, tc.want-tc.now); waited != want {
					t.Errorf("the call waited %v, want %v", waited, want)
				}
			})
		})
	}
}

func TestCronStopsWaitingWhenAWrongClockIsCorrected(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		began := time.Now()
		nextYear := midnight.AddDate(1, 0, 0)
		c := cron{next: multiplesOf(time.Hour), unit: unitAt(func() time.Time {
			if time.Since(began) < time.Second {
				return nextYear
			}
			return midnight.Add(time.Since(began))
		})}
		tick, err := c.awaitTick(t.Context(), nextYear, false)
		if took := time.Since(began); !tick.IsZero() || err != nil || took > 10*time.Second {
			t.Errorf("got %v, %v after %v; want the zero time within 10 s", tick, err, took)
		}
	})
}
