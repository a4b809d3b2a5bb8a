//go:build linux || darwin

package base

import (
	"time"

	"golang.org/x/sys/unix"
)

type boot struct{}

// BootClock returns a monotonic clock that keeps running while the machine is suspended.
func BootClock() Clock {
	var ts unix.Timespec
	// The call fails on Linux before 2.6.39, and in sandboxes that forbid it.
	if unix.ClockGettime(bootID, &ts) != nil {
		return MonotonicClock()
	}
	return boot{}
}

func (boot) Now() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(bootID, &ts); err != nil {
		// This cannot happen: the call has no state, and it succeeded in BootClock.
		panic("distlock: the boot clock has stopped working: " + err.Error())
	}
	return time.Duration(ts.Nano())
}

// systemCall is a marker method. It tells NewEstimate that each reading of this clock costs a real
// system call, because Go has no vDSO fast path for it.
func (boot) systemCall() {}
