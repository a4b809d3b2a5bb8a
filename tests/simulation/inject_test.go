package simulation_test

import (
	"fmt"
	"sync"

	"github.com/godistlock/distlock/internal/harness/testseed"
)

// faultList numbers the random faults of a run, so that a later run can leave some of them out.
type faultList struct {
	omitted testseed.Numbers

	mu    sync.Mutex // guards count
	count int        // includes the omitted faults
}

// inject gives a random fault the next number, notes it in the log, and reports whether the caller
// must cause it. It returns false if DISTLOCK_OMIT lists the number.
//
// The other faults must keep their numbers and their times when one is left out. So the caller
// draws all random numbers of the fault before it asks, and asks whatever the cluster's state is.
func (w *world) inject(format string, args ...any) bool {
	f := &w.faults
	f.mu.Lock()
	defer f.mu.Unlock()
	f.count++
	if f.omitted.Has(f.count) {
		return false
	}
	w.note("fault %d: %s", f.count, fmt.Sprintf(format, args...))
	return true
}
