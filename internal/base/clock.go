// Package clock is the only source of time for deadlines. The deadline of a lock must count the
// time during which the machine was suspended. On Linux and macOS, Go's monotonic clock does not
// count that time.
package base

import "time"

// Clock reports the time since a fixed start. It is not a wall clock and never goes backwards.
type Clock interface {
	Now() time.Duration
}

type monotonic struct{ start time.Time }

// MonotonicClock returns Go's monotonic clock. This clock may stop while the machine is suspended,
// and follows virtual time in tests.
func MonotonicClock() Clock { return monotonic{time.Now()} }

func (m monotonic) Now() time.Duration { return time.Since(m.start) }
