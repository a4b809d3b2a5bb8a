package hostmemory

import (
	"runtime"
	"runtime/metrics"
)

// Heap is a process's heap. Tests that run in virtual time use a fake.
type Heap interface {
	Read() HeapSize
	Collect() // runs a garbage collection and waits for it to finish
}

// HeapSize describes a heap. Sizes are in bytes, and include goroutine stacks.
type HeapSize struct {
	Collections uint64 // garbage collections completed so far
	Live        int64  // reachable bytes, as of the last collection
	Used        int64  // bytes in use now, including garbage
	Allocated   int64  // bytes ever allocated, excluding stacks
}

// RuntimeHeap is the real Heap of this process.
type RuntimeHeap struct{}

// Read returns the current size, without stopping the world.
func (RuntimeHeap) Read() HeapSize {
	samples := []metrics.Sample{
		{Name: "/gc/cycles/total:gc-cycles"},
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/stacks:bytes"},
		{Name: "/gc/heap/allocs:bytes"},
	}
	metrics.Read(samples)
	stacks := samples[3].Value.Uint64()
	return HeapSize{
		Collections: samples[0].Value.Uint64(),
		Live:        int64(samples[1].Value.Uint64() + stacks),
		Used:        int64(samples[2].Value.Uint64() + stacks),
		Allocated:   int64(samples[4].Value.Uint64()),
	}
}

// Collect runs the garbage collector.
func (RuntimeHeap) Collect() { runtime.GC() }
