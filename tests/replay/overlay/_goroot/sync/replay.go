package sync

import "runtime"

func replaySwitch() { runtime.ReplaySwitch() }

// replayKeepPools runs in place of the cleanup before a collection. A pool keeps its contents, so
// that a run does not depend on the times of the collections. It can still be freed as a whole.
func replayKeepPools() { allPools = nil }
