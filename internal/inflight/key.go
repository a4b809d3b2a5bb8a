package inflight

import (
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// keyState is what the requests for one key share. It has its own mutex, so that interrupting many
// handlers doesn't delay other keys.
type keyState struct {
	tracker  *Tracker
	key      string
	requests int // those between Enter and Leave

	mu      sync.Mutex    // guards the fields below
	newest  uint64        // the highest admitted token
	running *Request      // the head of the list of running handlers
	overdue time.Time     // when to disconnect the running handlers, or zero if they aren't cancelled
	changed chan struct{} // closed when newest rises or the last handler returns; nil if unused
}

// tryStart adds r, whose token the guard has admitted, to the running handlers. If older ones are
// running, it interrupts them instead, and returns a channel that signals when to try again.
func (k *keyState) tryStart(r *Request) (changed <-chan struct{}, _ error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if r.fence < k.newest {
		return nil, k.staleError(r.fence)
	}
	if r.fence > k.newest {
		k.newest = r.fence
		k.wakeWaiters()
	}
	if k.running == nil || k.running.fence == r.fence {
		k.link(r)
		return nil, nil
	}
	k.interrupt()
	if k.changed == nil {
		k.changed = make(chan struct{})
	}
	return k.changed, nil
}

// interrupt cancels the running handlers, or disconnects them if they are overdue. Disconnecting is
// repeated, because a handler may undo it, as by setting a deadline of its own.
func (k *keyState) interrupt() {
	now := time.Now()
	switch {
	case k.overdue.IsZero():
		err := k.staleError(k.running.fence)
		for r := k.running; r != nil; r = r.next {
			r.overtaken.Store(err)
			r.cancel(err)
			r.connection.StopReceiving()
		}
	case now.Before(k.overdue):
		return
	default:
		for r := k.running; r != nil; r = r.next {
			r.connection.Disconnect()
		}
	}
	k.overdue = now.Add(patience)
}

// finish removes r from the running handlers, if it is one of them.
func (k *keyState) finish(r *Request) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !r.isRunning {
		return
	}
	k.unlink(r)
	if k.running == nil {
		k.overdue = time.Time{}
		k.wakeWaiters()
	}
}

func (k *keyState) staleError(fence uint64) *base.OvertakenError {
	return &base.OvertakenError{Key: k.key, Fence: fence, Admitted: k.newest}
}

func (k *keyState) wakeWaiters() {
	if k.changed != nil {
		close(k.changed)
		k.changed = nil
	}
}

func (k *keyState) link(r *Request) {
	r.isRunning = true
	r.next = k.running
	if r.next != nil {
		r.next.previous = r
	}
	k.running = r
}

func (k *keyState) unlink(r *Request) {
	if r.next != nil {
		r.next.previous = r.previous
	}
	if r.previous != nil {
		r.previous.next = r.next
	} else {
		k.running = r.next
	}
	r.isRunning = false
	r.previous, r.next = nil, nil
}
