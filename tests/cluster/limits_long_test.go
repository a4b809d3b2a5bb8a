//go:build long

package cluster_test

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/godistlock/distlock"
)

// Released locks with the largest value leave little memory behind, because the log and its cache
// are bounded in bytes. This test writes more than maxHeap to the log. `go -C bench run .
// -parts values` measures a million locks.
func TestLongReleasedLocksLeaveLittleMemory(t *testing.T) {
	const (
		maxHeap = 32 << 20 // per member
		locks   = 10_000   // 40 MiB
	)
	value := []byte(strings.Repeat("v", 4096))
	inBothModes(t, func(t *testing.T, ms *members) {
		before := heapInUse()
		var taken atomic.Int64
		var all sync.WaitGroup
		for i := range 600 {
			all.Go(func() {
				for taken.Add(1) <= locks {
					l, err := ms.all[i%3].Lock(t.Context(), fmt.Sprint("k", i), distlock.Value(value))
					if err != nil {
						t.Error(err)
						return
					}
					if err := l.Unlock(context.Background()); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		all.Wait()
		grown := (heapInUse() - before) / 3
		t.Logf("%d locks: %d MiB on the heap of each member", locks, grown>>20)
		if grown > maxHeap {
			t.Errorf("%d MiB stay on the heap of each member, at most %d", grown>>20, maxHeap>>20)
		}
	})
}

// heapInUse returns the bytes of all objects that are reachable.
func heapInUse() int64 {
	runtime.GC()
	runtime.GC() // objects in pools or with finalizers need a second cycle
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestLongMixtureLosesNoOtherLock(t *testing.T) { testMixture(t, 3000, 20_000) }
