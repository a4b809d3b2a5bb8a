package session

import (
	"runtime"

	"github.com/godistlock/distlock/internal/base"
)

// Regardless of its size, each batch of operations costs a message, a log entry and a write on
// every voter, so large batches are cheaper. A single response from the leader often wakes many
// callers, and many of them immediately make another request, so the send goroutine lets them run
// before it drains the queue. It only waits for goroutines that are already runnable, never for the
// network or a timer, so a lone caller isn't delayed.

// wakeups counts the callers that were woken by an outcome, and how many of them have run since.
// Manager.mu guards the counts.
type wakeups struct {
	woken, resumed uint64
	awaited        uint64        // gather waits until this many callers have resumed in total
	reached        chan struct{} // wakes gather once enough woken callers have run; cap 1
}

// gather gives runnable callers a chance to add their operations to the next batch. It does nothing
// in a busy process, where the batch would also end up waiting for the application's other
// goroutines.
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
	runtime.Gosched() // also let callers run that weren't woken by an outcome
}

// expectWoken reports whether any callers have been woken but haven't run yet. If so, it arranges
// for wakeups.reached to be signalled once that many callers have run. Later wakeups don't increase
// the number to wait for.
func (m *Manager) expectWoken() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	w := &m.wakeups
	w.awaited = w.woken
	return w.resumed < w.awaited
}

// wakeLocked wakes the caller that is waiting for g, if any. The channels are pooled, so a wakeup
// may be spurious, and the receiver must recheck the state.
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

// resumeLocked records that g's caller is running again. It must follow every wait on g.wake, even
// one that was cut short by its context.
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
