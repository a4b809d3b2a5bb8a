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

// maxAge is how long an Estimate extrapolates from one reading of its source clock. That is also
// the Estimate's maximum error, so it must be far below any SessionTTL.
const maxAge = time.Millisecond

// Estimate reads a Clock with fewer system calls. It can run slightly ahead, so use it to check
// whether a deadline has passed, but never to set one. It is not safe for concurrent use.
//
// It extrapolates from a recent reading using Go's wall and monotonic clocks. A suspension advances
// the wall clock, which forces a new reading. Even if the wall clock is set back by exactly the
// length of the suspension, the monotonic clock forces one within maxAge.
type Estimate struct {
	source Clock
	// cheap reads Go's wall and monotonic clocks. It is nil if source needs no system call, in which
	// case source is read directly.
	cheap func() (wall, mono time.Duration)

	wall, mono time.Duration // Go's clocks, sampled just before the last read of source
	reading    time.Duration // the result of the last read of source
}

// NewEstimate returns an Estimate of the given clock. If reading that clock needs no system call,
// the Estimate reads it directly and is exact.
func NewEstimate(source Clock) *Estimate {
	e := &Estimate{source: source}
	if _, ok := source.(interface{ systemCall() }); ok {
		start := time.Now().Add(-maxAge) // backdated, so the first UpperBound call reads source
		e.cheap = func() (wall, mono time.Duration) {
			now := time.Now()
			return time.Duration(now.UnixNano()), now.Sub(start)
		}
	}
	return e
}

// UpperBound returns a time that is less than maxAge ahead of the source. It is never behind the
// source, except for up to maxAge if a wall clock step hides a suspension (see Estimate).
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
