package hostmemory

import (
	"sync"
	"time"
)

// Go's garbage collector isn't aware of the cgroup's memory limit. It lets the heap grow to twice
// its live size, or up to GOMEMLIMIT, which is often set to the entire limit. To avoid an OOM kill,
// a process with many locks triggers collections earlier. With few locks, we leave the heap to the
// application.
//
// The runtime doesn't treat these collections as urgent, so heavy traffic can allocate faster than
// they free memory. In that case we briefly stall the replica, which stops most allocations and
// frees up CPU.
//
// None of this happens if GOMEMLIMIT is far enough below the cgroup's limit. Go then collects in
// time on its own, and extra collections would only waste the application's CPU and delay grants.

const (
	// maxThrottle bounds how long Throttle waits for one garbage collection, because waiting delays
	// lock grants and renewals.
	maxThrottle = 250 * time.Millisecond

	// minGCInterval is the minimum time between the garbage collections that we trigger. Without it,
	// an application that immediately refills the heap would make every Raft log entry wait for a new
	// collection.
	minGCInterval = 25 * time.Millisecond
)

// A Collector triggers garbage collections before Heap reaches the cgroup's limit. It is safe for
// concurrent use.
type Collector struct {
	Heap   Heap
	Limits Limits
	Go     func(func()) // starts a goroutine

	mu sync.Mutex // guards the fields below
	// floating is how many bytes were allocated during the last collection. Go counts them as live,
	// but most are garbage.
	floating  int64
	running   *collection // the collection in progress, or nil
	lastEnded time.Time
}

type collection struct {
	throttleAt int64 // Throttle blocks once HeapSize.Used reaches this
	// throttleDeadline returns when Throttle must stop waiting for this garbage collection. The first
	// call fixes the deadline, at maxThrottle from then.
	throttleDeadline func() time.Time
	done             chan struct{}
}

// Applies reports whether this process should trigger early garbage collections, given how much
// memory its locks use.
func (c *Collector) Applies(locks Locks) bool {
	if c.Limits.Cgroup == 0 || c.Limits.runtimeGuardsCgroup() {
		return false
	}
	return locks.State >= c.Limits.Cgroup/64 || locks.Restoring
}

// Throttle starts a garbage collection once new allocations fill a quarter of the space between the
// live heap and the cgroup's limit. Once they fill half of that space, it also waits for the
// collection. The other half is left for runtime overhead and fragmentation.
func (c *Collector) Throttle() {
	running, used := c.startIfDue()
	if running == nil || used < running.throttleAt {
		return
	}
	select {
	case <-running.done:
	case <-time.After(time.Until(running.throttleDeadline())):
	}
}

// startIfDue starts a collection if one is needed. It returns the collection in progress, if any,
// and the current heap usage in bytes.
//
// Pages that the application never touches count toward the heap but not the cgroup, so the live
// heap can exceed the cgroup's limit. The heap's size then says nothing about how close an OOM kill
// is, and we don't collect.
func (c *Collector) startIfDue() (running *collection, used int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.Heap.Read()
	live := max(h.Live-c.floating, 0)
	room := c.Limits.Cgroup - live
	mayStart := c.running == nil && time.Since(c.lastEnded) >= minGCInterval
	if mayStart && room > 0 && h.Used-live > room/4 {
		c.running = &collection{
			throttleAt:       live + room/2,
			throttleDeadline: sync.OnceValue(func() time.Time { return time.Now().Add(maxThrottle) }),
			done:             make(chan struct{}),
		}
		c.Go(func() { c.collect(h) }) // exits when the collection finishes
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
