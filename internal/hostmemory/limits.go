// Package hostmemory finds out how much memory this process may use, and how much of it the locks
// may take by default. It changes no setting of the runtime, because those belong to the
// application.
package hostmemory

import (
	"math"
	"os"
	"runtime/debug"
)

const (
	// MinState is the least MaxState. A smaller number probably lacks its unit.
	MinState = 1 << 20

	// reserve is the memory that a busy process needs without any held lock, mostly for its log.
	reserve = 40 << 20
)

// Limits holds the memory limits of a process, in bytes. 0 means that there is none.
type Limits struct {
	Cgroup  int64 // beyond it, the kernel kills the process
	Runtime int64 // GOMEMLIMIT; the garbage collector works harder to stay below it
}

// Read returns the limits of this process.
func Read() Limits {
	l := Limits{Cgroup: cgroupLimit(os.DirFS("/"))}
	if limit := debug.SetMemoryLimit(-1); limit != math.MaxInt64 { // a negative value only reads
		l.Runtime = limit
	}
	return l
}

// MaxState returns the bytes of live heap that the locks may take within l, or 0 without limits.
func (l Limits) MaxState() int64 {
	switch {
	case l.Cgroup == 0:
		return usable(l.Runtime)
	case l.CollectorOverlooksCgroup():
		// The collector knows nothing of a cgroup, and lets the heap grow to twice its live size.
		return usable(l.Cgroup) / 2
	}
	return usable(min(l.Runtime, l.Cgroup/10*9)) // the runtime may exceed its limit for a moment
}

// usable returns limit without the reserve. Below a small limit, some locks must still fit.
func usable(limit int64) int64 {
	if limit == 0 {
		return 0
	}
	return max(limit-reserve, limit/4, 2*MinState)
}
