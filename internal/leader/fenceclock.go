package leader

import (
	"sync"
	"time"
)

const (
	// StepLasts is how long a step of the wall clock must last before the fences follow it.
	StepLasts = 10 * time.Minute
	// maxDrift is the greatest change of the wall clock between two readings that is no step.
	// A gradual correction of the clock stays far below it.
	maxDrift = time.Second
)

// FenceClock is the clock that fences follow. It is the wall clock, except that a step forward
// counts only after StepLasts. Fences never fall, so they would keep the lead of a clock that was
// wrong for a moment. The next cluster starts from the right clock again, and guards would reject
// all its writes.
//
// A step back counts at once, because the process may have started with the wrong time. It does no
// harm if it is undone. A FenceClock is safe for concurrent use.
type FenceClock struct {
	wall  func() time.Time
	start time.Time // on Go's monotonic clock, which makes no steps

	mu      sync.Mutex    // guards the fields below
	trusted time.Time     // the wall time of start, by the wall clock that counts
	latest  time.Time     // the same, by the last reading
	stepped time.Duration // when the last step was seen, since start
}

// NewFenceClock returns a FenceClock that trusts the present time of wall. Now must be called about
// once a second, because only a reading notices a step.
func NewFenceClock(wall func() time.Time) *FenceClock {
	now := wall().Round(0)
	return &FenceClock{wall: wall, start: time.Now(), trusted: now, latest: now}
}

// Now returns the time, which is never later than that of the wall clock.
func (c *FenceClock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	wall := c.wall().Round(0)
	elapsed := time.Since(c.start)
	origin := wall.Add(-elapsed)
	if origin.Sub(c.latest).Abs() > maxDrift {
		c.stepped = elapsed
	}
	c.latest = origin
	if origin.Sub(c.trusted).Abs() <= maxDrift || elapsed-c.stepped > StepLasts {
		c.trusted = origin
	}
	if c.trusted.Before(origin) {
		return c.trusted.Add(elapsed)
	}
	return wall
}
