package session

import (
	"runtime"

	"github.com/godistlock/distlock/internal/base"
)

// Each batch costs a message, a log entry and a write on every voter, whatever its size. One answer
// of the leader often wakes many callers, and many of them make their next request at once. So the
// sender lets them run before it takes the queue. It waits only for goroutines that are runnable,
// and never for the network or a timer, so a single caller loses no time.

// wakeups counts the callers that answers have woken. Manager.mu guards the counts.
type wakeups struct {
	woken, resumed uint64
	awaited        uint64        // the value of resumed for which the sender waits
	reached        chan struct{} // cap 1; wakes the sender
}

// gather lets the runnable callers add their operations to the next batch. In a busy process it
// does nothing, because the batch would wait for the application's other goroutines too.
func (m *Manager) gather() {
	if m.cfg.Lag.IsBusy() {
		return
	}
	if m.expectWoken() {
		select {
		case <-m.wakeups.reached:
		case <-m.ctx.Done():
		}
	}
	runtime.Gosched() // for the callers that something else has woken
}

// expectWoken reports whether woken callers have yet to run. If so, wakeups.reached gets a token
// when as many have run. Later answers do not prolong that wait.
func (m *Manager) expectWoken() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	w := &m.wakeups
	w.awaited = w.woken
	return w.resumed < w.awaited
}

// wakeLocked wakes the caller that waits for g, if there is one. The channels are pooled, so a
// token only tells its receiver to check the state again.
func (m *Manager) wakeLocked(g *Grant) {
	if g.wake == nil {
		return
	}
	if !g.woken {
		g.woken = true
		m.wakeups.woken++
	}
	base.Wake(g.wake)
}

// resumeLocked must follow each wait on g.wake, also one that its context has ended.
func (m *Manager) resumeLocked(g *Grant) {
	if !g.woken {
		return
	}
	g.woken = false
	w := &m.wakeups
	w.resumed++
	if w.resumed == w.awaited {
		base.Wake(w.reached)
	}
}
