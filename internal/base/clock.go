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

// maxAge is how long an Estimate builds on one reading of its source. It is also the greatest error
// of the Estimate, so it is far below any SessionTTL.
const maxAge = time.Millisecond

// Estimate reads a Clock with few system calls. Use it to check whether a deadline has passed, and
// never to set one. It is not safe for concurrent use.
//
// It adds the time on Go's clocks to a recent reading. A suspension moves the wall clock, and so
// forces a new reading. If the wall clock is set back by just the length of the suspension, the
// monotonic clock forces the reading within maxAge.
type Estimate struct {
	source Clock
	cheap  func() (wall, mono time.Duration) // nil if source needs no system call

	wall, mono time.Duration // read just before reading
	reading    time.Duration
}

// NewEstimate returns an Estimate of source. It is exact unless source needs a system call.
func NewEstimate(source Clock) *Estimate {
	e := &Estimate{source: source}
	if _, ok := source.(interface{ systemCall() }); ok {
		start := time.Now().Add(-maxAge) // the first call reads source
		e.cheap = func() (wall, mono time.Duration) {
			now := time.Now()
			return time.Duration(now.UnixNano()), now.Sub(start)
		}
	}
	return e
}

// UpperBound returns a time that is not behind the source, and less than maxAge ahead of it.
func (e *Estimate) UpperBound() time.Duration {
	if e.cheap == nil {
		return e.source.Now()
	}
	wall, mono := e.cheap()
	age := max(wall-e.wall, mono-e.mono)
	wallWasSetBack := wall < e.wall
	if !wallWasSetBack && age < maxAge {
		return e.reading + age
	}
	e.wall = wall
	e.mono = mono
	e.reading = e.source.Now()
	return e.reading
}
