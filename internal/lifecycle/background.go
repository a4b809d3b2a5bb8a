package lifecycle

import (
	"sync"

	"github.com/godistlock/distlock/internal/base"
)

// Background owns the goroutines that may run until the process stops, such as those behind Watch.
// It is safe for concurrent use.
type Background struct {
	spawner *base.Spawner

	mu      sync.Mutex // guards closed, and orders additions to running before the wait for it
	closed  bool       // set once the process is waiting for running
	running base.WaitGroup
}

// Go runs f on a goroutine that the Stopper waits for. f must return when the process stops. If the
// Stopper is already waiting, f will return immediately, so Go calls it directly.
func (b *Background) Go(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		f()
		return
	}
	b.spawner.GoIn(&b.running, f)
}

func (b *Background) wait() {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
	b.running.Wait()
}
