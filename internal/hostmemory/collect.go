package hostmemory

import (
	"context"
	"runtime"
	"runtime/metrics"
	"time"
)

// Without GOMEMLIMIT, Go's garbage collector lets the heap grow to twice its live size. If a
// collection happens during a snapshot, or the application has a heap of its own, that is more than
// the cgroup allows. So a process with many locks starts the collections earlier.

const (
	// busyCheck is short, because a voter under load allocates tens of MiB in a second.
	busyCheck = 50 * time.Millisecond
	// idleCheck applies while the locks take little memory.
	idleCheck = time.Second
)

// CollectorOverlooksCgroup reports whether the heap may grow beyond the limit of the cgroup.
func (l Limits) CollectorOverlooksCgroup() bool {
	return l.Cgroup != 0 && (l.Runtime == 0 || l.Runtime > l.Cgroup)
}

// CollectEarly runs the garbage collector before the heap reaches the limit of the cgroup. It does
// so only while stateBytes, the memory of the locks, is at least a tenth of that limit, because the
// heap is the application's affair otherwise. It blocks until ctx ends.
func (l Limits) CollectEarly(ctx context.Context, stateBytes func() int64) {
	for {
		pause := idleCheck
		if stateBytes() >= l.Cgroup/10 {
			began := time.Now()
			if l.needsCollection(readHeap()) {
				runtime.GC()
			}
			pause = max(busyCheck, time.Since(began)) // so it collects for at most half of the time
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

// heap holds the sizes of the heap, in bytes.
type heap struct {
	live int64 // at the last collection
	used int64 // now, with the garbage
}

func readHeap() heap {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(samples)
	return heap{live: int64(samples[0].Value.Uint64()), used: int64(samples[1].Value.Uint64())}
}

// needsCollection reports whether new objects have filled a third of the room above the live heap.
// The rest is for the runtime, for gaps, and for all that is allocated during the collection.
//
// Pages that the application never touches count for the heap, but not for the cgroup. So the live
// heap can be larger than the limit, and then shows nothing.
func (l Limits) needsCollection(h heap) bool {
	room := l.Cgroup - h.live
	return room > 0 && h.used-h.live > room/3
}
