package peers

import (
	"sync"

	"github.com/godistlock/distlock/internal/base"
)

// GrantEnds delivers the leader's notification that a grant is gone to the calls waiting for it.
// The zero value is ready to use.
type GrantEnds struct {
	mu        sync.Mutex                        // guards listeners
	listeners map[uint64]map[chan struct{}]bool // by fencing token
}

// Listen returns a channel that is signalled on each notification for the grant with the given
// fencing token, until stop is called.
func (g *GrantEnds) Listen(fence uint64) (told <-chan struct{}, stop func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.listeners == nil {
		g.listeners = make(map[uint64]map[chan struct{}]bool)
	}
	if g.listeners[fence] == nil {
		g.listeners[fence] = make(map[chan struct{}]bool)
	}
	listener := make(chan struct{}, 1)
	g.listeners[fence][listener] = true
	return listener, func() { g.remove(fence, listener) }
}

func (g *GrantEnds) remove(fence uint64, listener chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.listeners[fence], listener)
	if len(g.listeners[fence]) == 0 {
		delete(g.listeners, fence)
	}
}

// GrantEnded wakes the listeners for the given fencing token. It does not block.
func (g *GrantEnds) GrantEnded(fence uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for listener := range g.listeners[fence] {
		base.Wake(listener)
	}
}
