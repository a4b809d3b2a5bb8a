package base

import (
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/sim/virtualtime"
)

func TestMonotonic(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c := MonotonicClock()
		began := c.Now()
		time.Sleep(time.Hour)
		if d := c.Now() - began; d != time.Hour {
			t.Errorf("an hour took %s", d)
		}
	})
}

func TestBootNeverStepsBack(t *testing.T) {
	c := BootClock()
	last := c.Now()
	for range 10_000 {
		now := c.Now()
		if now < last {
			t.Fatalf("from %s back to %s", last, now)
		}
		last = now
	}
}

// machine has the three clocks of Linux, and counts the readings of the boot clock.
type machine struct {
	wall, mono, boot time.Duration
	readings         int
}

func (m *machine) Now() time.Duration {
	m.readings++
	return m.boot
}

func TestEstimateCountsSuspension(t *testing.T) {
	const short = maxAge / 10
	for name, c := range map[string]struct {
		runs, suspended, wallStep time.Duration
		readings                  int
	}{
		"recent reading":                  {runs: short},
		"old reading":                     {runs: maxAge, readings: 1},
		"short suspension":                {runs: short, suspended: short},
		"long suspension":                 {suspended: time.Hour, readings: 1},
		"wall clock set forward":          {wallStep: time.Hour, readings: 1},
		"wall clock set back":             {suspended: time.Hour, wallStep: -2 * time.Hour, readings: 1},
		"wall clock hides the suspension": {runs: maxAge, suspended: time.Hour, wallStep: -time.Hour - maxAge, readings: 1},
	} {
		m := &machine{wall: 100 * time.Hour, mono: time.Minute, boot: time.Hour}
		e := &Estimate{source: m, cheap: func() (wall, mono time.Duration) { return m.wall, m.mono }}
		e.UpperBound()
		*m = machine{wall: m.wall + c.runs + c.suspended + c.wallStep, mono: m.mono + c.runs, boot: m.boot + c.runs + c.suspended}
		if got := e.UpperBound(); got != m.boot || m.readings != c.readings {
			t.Errorf("%s: %s after %d readings, want %s after %d", name, got, m.readings, m.boot, c.readings)
		}
	}
}

func TestEstimateIsNeverBehindTheBootClock(t *testing.T) {
	c := BootClock()
	e := NewEstimate(c)
	for range 10_000 {
		before, got, after := c.Now(), e.UpperBound(), c.Now()
		if got < before || got > after+maxAge {
			t.Fatalf("the estimate is %s between the readings %s and %s", got, before, after)
		}
	}
}
