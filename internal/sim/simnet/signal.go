package simnet

import (
	"sync"
	"time"
)

// signal wakes every goroutine that is waiting for a change. It is guarded by Net.mu.
type signal struct{ ch chan struct{} }

// wait returns a channel that is closed by the next call to raise.
func (s *signal) wait() <-chan struct{} {
	if s.ch == nil {
		s.ch = make(chan struct{})
	}
	return s.ch
}

func (s *signal) raise() {
	if s.ch != nil {
		close(s.ch)
		s.ch = nil
	}
}

// deadline is a timeout that can be changed while a goroutine is waiting on it.
type deadline struct {
	mu         sync.Mutex // guards the fields below
	passed     chan struct{}
	expired    bool // passed is closed
	generation int  // incremented by set, to invalidate older timers
	timer      *time.Timer
}

// wait returns a channel that is closed when the deadline passes. The caller must then check
// isExpired again.
func (d *deadline) wait() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.passed == nil {
		d.passed = make(chan struct{})
	}
	return d.passed
}

func (d *deadline) isExpired() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.expired
}

// set changes the deadline. The zero time means no deadline.
func (d *deadline) set(t time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.generation++
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}
	if d.expired || d.passed == nil {
		d.passed = make(chan struct{})
		d.expired = false
	}
	if t.IsZero() {
		return
	}
	left := time.Until(t)
	if left <= 0 {
		d.pass()
		return
	}
	generation := d.generation
	d.timer = time.AfterFunc(left, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.generation == generation {
			d.pass()
		}
	})
}

func (d *deadline) pass() {
	d.expired = true
	close(d.passed)
}
