//go:build !linux && !darwin

package base

// BootClock returns Go's monotonic clock. On Windows that is the interrupt time, which counts sleep
// (https://go.dev/issue/35482). On other systems it may stop while the machine is suspended.
func BootClock() Clock { return MonotonicClock() }
