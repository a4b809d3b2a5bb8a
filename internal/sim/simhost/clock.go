package simhost

import (
	"sync"
	"time"
)

// Clock is a host's clock. It can stop during a pause, jump forward afterwards, and drift.
type Clock struct {
	mu      sync.Mutex // guards the fields below
	since   time.Time  // the real time at which the clock read at
	at      time.Duration
	rate    float64
	stopped bool
}

// NewClock returns a clock that runs at the rate of package time.
func NewClock() *Clock { return &Clock{since: time.Now(), at: time.Hour, rate: 1} }

// Now implements base.Clock.
func (c *Clock) Now() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now()
}

func (c *Clock) now() time.Duration {
	if c.stopped {
		return c.at
	}
	return c.at + time.Duration(float64(time.Since(c.since))*c.rate)
}

// SetRate makes the clock run at rate from now on.
func (c *Clock) SetRate(rate float64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.at = c.now()
	c.since = time.Now()
	c.rate = rate
}

// Stop freezes the clock.
func (c *Clock) Stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.stopped {
		c.at = c.now()
		c.since = time.Now()
		c.stopped = true
	}
}

// Resume restarts the clock, which jumps forward by the time it spent stopped.
func (c *Clock) Resume() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopped = false
}

// Stopped reports whether the clock is frozen.
func (c *Clock) Stopped() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stopped
}

// Jump moves the clock forward by d, as if the machine had been suspended.
func (c *Clock) Jump(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.at += d
}
