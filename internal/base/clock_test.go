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
