package base

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestBootCountsSleep(t *testing.T) {
	read := func() time.Duration {
		var ts unix.Timespec
		if err := unix.ClockGettime(unix.CLOCK_MONOTONIC_RAW, &ts); err != nil {
			t.Fatal(err)
		}
		return time.Duration(ts.Nano())
	}
	c := BootClock()
	if before, got, after := read(), c.Now(), read(); got < before || got > after {
		t.Errorf("%s is not between %s and %s of CLOCK_MONOTONIC_RAW", got, before, after)
	}
}
