package hostmemory

import (
	"context"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"
)

func TestNeedsCollection(t *testing.T) {
	for h, want := range map[heap]bool{
		{live: 40, used: 80}:   false, // the collector starts by itself
		{live: 130, used: 170}: false,
		{live: 130, used: 175}: true,
		{live: 240, used: 240}: false,
		{live: 240, used: 250}: true,
		{live: 999, used: 999}: false,
	} {
		if got := (Limits{Cgroup: 256}).needsCollection(h); got != want {
			t.Errorf("%+v: got %t", h, got)
		}
	}
}

func TestOnlyAProcessWithManyLocksCollectsEarly(t *testing.T) {
	const limit = 64 << 20
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	for state, wantsCollection := range map[int64]bool{limit / 20: false, limit / 4: true} {
		synctest.Test(t, func(t *testing.T) {
			runtime.GC()
			runtime.KeepAlive(make([]byte, limit/2))
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			Limits{Cgroup: limit}.CollectEarly(ctx, func() int64 { return state })
			if h := readHeap(); (h.used < limit/2) != wantsCollection {
				t.Errorf("with a state of %d bytes, the heap is %+v", state, h)
			}
		})
	}
}
