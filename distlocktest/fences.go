package distlocktest

import (
	"sync/atomic"
	"syscall"

	"github.com/godistlock/distlock/raftfsm"
)

// greatestFence is the greatest fence that any test of this program has been granted. It is global,
// because a database that the tests share is global too.
var greatestFence atomic.Uint64

// noteFences raises greatestFence to the fences that an entry has granted.
func noteFences(r *raftfsm.Result) {
	for _, o := range r.Outcomes {
		for seen := greatestFence.Load(); o.Fence > seen && !greatestFence.CompareAndSwap(seen, o.Fence); {
			seen = greatestFence.Load()
		}
	}
}

// fenceFloor returns a number that the fences of a new cluster must exceed. Fences begin at the
// wall clock, but each synctest bubble begins in the year 2000. The system's own clock also covers
// the earlier runs of this program.
func fenceFloor() uint64 {
	var now syscall.Timeval
	_ = syscall.Gettimeofday(&now) // after an error, only this run counts
	return max(greatestFence.Load(), uint64(now.Sec)*1e6+uint64(now.Usec))
}
