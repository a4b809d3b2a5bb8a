package hostmemory

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A fakeHeap has one size before its first collection, and another after it.
type fakeHeap struct {
	before, after HeapSize
	takes         time.Duration // for each collection
	collections   atomic.Int32
}

func (h *fakeHeap) Read() HeapSize {
	if h.collections.Load() == 0 {
		return h.before
	}
	return h.after
}

func (h *fakeHeap) Collect() {
	time.Sleep(h.takes)
	h.collections.Add(1)
}

func spawn(f func()) { go f() }

func TestWhenACollectionIsDue(t *testing.T) {
	for _, c := range []struct {
		live, floating, used int64
		want                 bool
	}{
		{40, 0, 80, false}, // the collector starts by itself
		{130, 0, 160, false},
		{130, 0, 165, true},
		{160, 50, 160, true},
		{240, 0, 240, false},
		{240, 0, 250, true},
		{999, 0, 999, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			heap := &fakeHeap{before: HeapSize{Used: 200}, after: HeapSize{Live: c.live, Used: c.used, Allocated: c.floating}}
			collector := Collector{Limits: Limits{Cgroup: 256}, Heap: heap, Go: spawn}
			for range 2 {
				collector.Throttle()
				time.Sleep(minGCInterval)
			}
			if collections := heap.collections.Load(); (collections == 2) != c.want {
				t.Errorf("%+v: %d collections", c, collections)
			}
		})
	}
}

func TestOnlyAProcessWithManyLocksCollectsEarly(t *testing.T) {
	for locks, want := range map[Locks]bool{{State: 3}: false, {State: 4}: true, {Restoring: true}: true} {
		if got := (&Collector{Limits: Limits{Cgroup: 256}}).Applies(locks); got != want {
			t.Errorf("%+v: got %t", locks, got)
		}
		if new(Collector).Applies(locks) {
			t.Errorf("%+v: it collects without a cgroup", locks)
		}
	}
}

func TestGOMEMLIMITBelowTheLimitReplacesEarlyCollections(t *testing.T) {
	for limits, want := range map[Limits]bool{
		{Cgroup: 256 << 20}:                       true,
		{Cgroup: 256 << 20, Runtime: 1 << 40}:     true,
		{Cgroup: 256 << 20, Runtime: 256 << 20}:   true,
		{Cgroup: 256 << 20, Runtime: 231 << 20}:   true,
		{Cgroup: 256 << 20, Runtime: 241_591_911}: false, // 90%, rounded up
		{Cgroup: 256 << 20, Runtime: 230 << 20}:   false,
		{Cgroup: 499_998_720, Runtime: 450e6}:     false, // the kernel has rounded 500 MB to pages
		{Runtime: 230 << 20}:                      false,
	} {
		for _, locks := range []Locks{{State: 100 << 20}, {Restoring: true}} {
			if got := (&Collector{Limits: limits}).Applies(locks); got != want {
				t.Errorf("%+v, %+v: got %t", limits, locks, got)
			}
		}
	}
}

func TestThrottleWaitsOnceAndOnlyNearTheLimit(t *testing.T) {
	for _, c := range []struct {
		used        int64
		takes, want time.Duration
	}{
		{70, time.Second, 0},
		{90, time.Millisecond, time.Millisecond},
		{90, time.Second, maxThrottle},
	} {
		synctest.Test(t, func(t *testing.T) {
			size := HeapSize{Live: 50, Used: c.used} // the application fills the room again at once
			heap := &fakeHeap{before: size, after: size, takes: c.takes}
			collector := Collector{Limits: Limits{Cgroup: 100}, Heap: heap, Go: spawn}
			for range 3 {
				go func() {
					began := time.Now()
					collector.Throttle()
					collector.Throttle()
					if took := time.Since(began); took != c.want {
						t.Errorf("%+v: waited for %v", c, took)
					}
				}()
			}
			time.Sleep(2 * c.takes)
			if n := heap.collections.Load(); n != 1 {
				t.Errorf("%+v: %d collections", c, n)
			}
		})
	}
}
