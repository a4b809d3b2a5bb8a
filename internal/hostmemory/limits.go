// Package hostmemory determines this process's memory limit and how much of it the application
// leaves free for locks. It never changes runtime settings, which belong to the application.
package hostmemory

import (
	"math"
	"os"
	"runtime/debug"
)

// MinState is the least MaxState. A smaller number probably lacks its unit.
const MinState = 1 << 20

// Limits holds the memory limits of a process, in bytes. 0 means that there is none.
type Limits struct {
	Cgroup  int64 // beyond it, the kernel kills or stalls the process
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

// runtimeGuardsCgroup reports whether GOMEMLIMIT is at most 90% of the cgroup's limit. Go's own
// collections then keep the process within the cgroup. The last tenth is for what GOMEMLIMIT does
// not count, such as the program's code and the buffers of its sockets.
func (l Limits) runtimeGuardsCgroup() bool {
	const largestPage = 64 << 10 // the kernel rounds the limit that the user has set down to pages
	return l.Runtime != 0 && l.Runtime <= (l.Cgroup+largestPage)/10*9
}

// maxLive returns the greatest live heap that leaves room for the garbage and for the runtime, or 0
// without limits. The cgroup needs more room, because only GOMEMLIMIT may be exceeded for a moment.
func (l Limits) maxLive() int64 {
	inCgroup, inRuntime := l.Cgroup/10*8, l.Runtime/10*9
	if inCgroup == 0 || inRuntime == 0 {
		return max(inCgroup, inRuntime)
	}
	return min(inCgroup, inRuntime)
}
