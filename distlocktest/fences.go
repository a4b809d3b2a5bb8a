package distlocktest

import (
	"sync/atomic"
	"syscall"

	"github.com/godistlock/distlock/raftfsm"
)

// greatestFence is the highest fencing token granted in any test in this process. It is global
// because tests may share a database, whose guard remembers tokens from earlier tests.
var greatestFence atomic.Uint64

// noteFences advances greatestFence to the highest token that a log entry granted.
func noteFences(r *raftfsm.Result) {
	for _, o := range r.Outcomes {
		for seen := greatestFence.Load(); o.Fence > seen && !greatestFence.CompareAndSwap(seen, o.Fence); {
			seen = greatestFence.Load()
		}
	}
}

// fenceFloor returns a value that a new cluster's fencing tokens must exceed. Tokens normally start
// from the wall clock, but in every synctest bubble that clock starts in the year 2000. We
// therefore read the real system clock, which also covers earlier runs of the test binary.
func fenceFloor() uint64 {
	var now syscall.Timeval
	_ = syscall.Gettimeofday(&now) // on error, fall back to greatestFence
	return max(greatestFence.Load(), uint64(now.Sec)*1e6+uint64(now.Usec))
}
