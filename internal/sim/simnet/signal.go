package simnet

import (
	"sync"
	"time"
)

// signal wakes all goroutines that wait for a change. Net.mu guards it.
type signal struct{ ch chan struct{} }

// wait returns a channel that the next raise closes.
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

// deadline is a time that can change while a goroutine waits for it.
type deadline struct {
	mu         sync.Mutex // guards the fields below
	passed     chan struct{}
	expired    bool // passed is closed
	generation int  // counts calls of set, so that outdated timers do nothing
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
