package jobs

import (
	"testing"
	"time"
	_ "time/tzdata"
)

func TestDailyAroundChangesOfTheClocks(t *testing.T) {
	for _, c := range []struct {
		zone         string
		hour, minute int
		ticks        []string // consecutive, in UTC
	}{
		{"America/Los_Angeles", 2, 30, []string{"2027-03-13 10:30", "2027-03-14 10:00", "2027-03-15 09:30"}},
		{"America/New_York", 1, 30, []string{"2027-11-06 05:30", "2027-11-07 05:30", "2027-11-08 06:30"}},
		{"America/Santiago", 0, 0, []string{"2027-09-04 04:00", "2027-09-05 04:00", "2027-09-06 03:00"}},
		{"America/Santiago", 23, 30, []string{"2027-04-03 02:30", "2027-04-04 02:30", "2027-04-05 03:30"}},
		{"Europe/Berlin", 2, 30, []string{"2026-10-24 00:30", "2026-10-25 00:30", "2026-10-26 01:30"}},
		{"Europe/Berlin", 12, 0, []string{"2040-12-30 11:00", "2040-12-31 11:00", "2041-01-01 11:00"}},
		{"Australia/Lord_Howe", 2, 15, []string{"2027-10-01 15:45", "2027-10-02 15:30", "2027-10-03 15:15"}},
		{"Pacific/Kiritimati", 0, 0, []string{"2027-01-01 10:00", "2027-01-02 10:00"}},
		{"UTC", 23, 59, []string{"2028-02-28 23:59", "2028-02-29 23:59"}},
	} {
		loc, err := time.LoadLocation(c.zone)
		if err != nil {
			t.Fatal(err)
		}
		const layout = "2006-01-02 15:04"
		for i, text := range c.ticks[1:] {
			from, _ := time.Parse(layout, c.ticks[i])
			want, _ := time.Parse(layout, text)
			for ; from.Before(want); from = from.Add(10 * time.Minute) {
				if got := NextDaily(from, c.hour, c.minute, loc); !got.Equal(want) {
					t.Fatalf("%s, %d:%02d: the tick after %v is %v, want %v", c.zone, c.hour, c.minute, from, got, want)
				}
			}
		}
	}
}

func TestOnlyAnIntervalCountsFromBeforeTheFirstCall(t *testing.T) {
	now := midnight.Add(90 * time.Minute)
	for name, c := range map[string]struct {
		next func(time.Time) time.Time
		want time.Time
	}{
		"interval":  {func(t time.Time) time.Time { return t.Add(time.Hour) }, midnight.Add(time.Hour)},
		"multiples": {multiplesOf(time.Hour), now},
		"one time":  {func(time.Time) time.Time { return midnight.Add(2 * time.Hour) }, now},
		"never":     {func(time.Time) time.Time { return time.Time{} }, now},
	} {
		if got := firstBase(c.next, now); !got.Equal(c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestMissedTicksDoNotMoveASchedule(t *testing.T) {
	after := func(d time.Duration) func(time.Time) time.Time {
		return func(t time.Time) time.Time { return t.Add(d) }
	}
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		next      func(time.Time) time.Time
		now, want time.Duration // since the last tick, at midnight on 1 January
	}{
		"a daily interval":       {after(day), 100*time.Hour + 20*time.Second, 4 * day},
		"exactly at a tick":      {after(day), 4 * day, 4 * day},
		"before the next tick":   {after(day), time.Hour, 0},
		"a month of minutes":     {after(time.Minute), 30*day + 20*time.Second, 30 * day},
		"an interval of a month": {func(t time.Time) time.Time { return t.AddDate(0, 1, 0) }, 45 * day, 31 * day},
		"a century of seconds":   {multiplesOf(time.Second), 36500*day + time.Millisecond, 36500 * day},
		"no further tick":        {func(time.Time) time.Time { return time.Time{} }, day, 0},
	} {
		last := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
		if got, err := latestDue(c.next, last, last.Add(c.now)); err != nil || !got.Equal(last.Add(c.want)) {
			t.Errorf("%s: latestDue() = %v, %v; want %v", name, got, err, last.Add(c.want))
		}
	}
}
