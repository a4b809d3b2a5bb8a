package base

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A deadline must count the time during which the machine was suspended. CLOCK_BOOTTIME does, but
// the monotonic clocks of Linux and Go do not. The clocks agree on a machine that was never
// suspended, so comparing durations is not enough.
func TestBootCountsSuspension(t *testing.T) {
	read := func() time.Duration {
		var ts unix.Timespec
		if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
			t.Fatal(err)
		}
		return time.Duration(ts.Nano())
	}
	c := BootClock()
	if _, ok := c.(boot); !ok {
		t.Fatalf("the clock is a %T", c)
	}
	for range 100 {
		before, got, after := read(), c.Now(), read()
		if got < before || got > after {
			t.Fatalf("%s is not between %s and %s of CLOCK_BOOTTIME", got, before, after)
		}
	}
}

func TestOnlyBootIsEstimated(t *testing.T) {
	if NewEstimate(BootClock()).cheap == nil || NewEstimate(MonotonicClock()).cheap != nil {
		t.Error("the boot clock must be estimated, and no other")
	}
}
