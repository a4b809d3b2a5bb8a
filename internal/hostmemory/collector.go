package hostmemory

import (
	"sync"
	"time"
)

// Go's garbage collector does not know the cgroup. It lets the heap grow to twice its live size, or
// to GOMEMLIMIT, which is often the whole limit. So a process with many locks starts the
// collections earlier. With few locks, the heap is the application's affair.
//
// Go sees no reason to hurry with such a collection, so heavy traffic can outrun it. The replica
// then stands still for a moment, which stops most allocations and frees the processor.
//
// None of this happens if GOMEMLIMIT is far enough below the limit. Go then collects in time by
// itself, so further collections would only take the application's processor time and delay grants.

const (
	// maxThrottle bounds the wait for one collection, because it delays grants and renewals.
	maxThrottle = 250 * time.Millisecond

	// minPause is the least time between two collections. If the application fills the room again at
	// once, each entry of the log would otherwise wait for a collection of its own.
	minPause = 25 * time.Millisecond
)

// A Collector starts garbage collections before Heap reaches the limit of the cgroup. It is safe
// for concurrent use.
type Collector struct {
	Heap   Heap
	Limits Limits
	Go     func(func()) // starts a goroutine

	mu sync.Mutex // guards the fields below
	// floating is how many bytes were allocated during the last collection. Go counts them as live,
	// but most are garbage.
	floating  int64
	running   *collection // nil if none runs
	lastEnded time.Time
}

type collection struct {
	throttleAt   int64            // bytes of HeapSize.Used
	throttleEnds func() time.Time // maxThrottle after the first call
	done         chan struct{}
}

// Applies reports whether a process with these locks collects early.
func (c *Collector) Applies(locks Locks) bool {
	if c.Limits.Cgroup == 0 || c.Limits.runtimeGuardsCgroup() {
		return false
	}
	return locks.State >= c.Limits.Cgroup/64 || locks.Restoring
}

// Throttle starts a collection if new objects have filled a quarter of the room above the live
// heap, and waits for it if they have filled half. The rest is for the runtime and for gaps.
func (c *Collector) Throttle() {
	running, used := c.startIfDue()
	if running == nil || used < running.throttleAt {
		return
	}
	select {
	case <-running.done:
	case <-time.After(time.Until(running.throttleEnds())):
	}
}

// startIfDue returns the collection that runs, or nil, and the used bytes of the heap.
//
// Pages that the application never touches count for the heap, but not for the cgroup. So the live
// heap can be larger than the limit, and then shows nothing.
func (c *Collector) startIfDue() (running *collection, used int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.Heap.Read()
	live := max(h.Live-c.floating, 0)
	room := c.Limits.Cgroup - live
	mayStart := c.running == nil && time.Since(c.lastEnded) >= minPause
	if mayStart && room > 0 && h.Used-live > room/4 {
		c.running = &collection{
			throttleAt:   live + room/2,
			throttleEnds: sync.OnceValue(func() time.Time { return time.Now().Add(maxThrottle) }),
			done:         make(chan struct{}),
		}
		c.Go(func() { c.collect(h) }) // ends with the collection
	}
	return c.running, h.Used
}

func (c *Collector) collect(before HeapSize) {
	c.Heap.Collect()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.floating = c.Heap.Read().Allocated - before.Allocated
	close(c.running.done)
	c.running = nil
	c.lastEnded = time.Now()
}
