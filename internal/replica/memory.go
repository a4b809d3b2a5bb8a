package replica

import (
	"github.com/godistlock/distlock/internal/hostmemory"
	"github.com/hashicorp/raft"
)

// Locks estimates the memory used by locks in this process. member is this process's name.
func (r *Replica) Locks(member string) hostmemory.Locks {
	state := r.FSM.MemoryIn(member)
	locks := hostmemory.Locks{State: state, Heap: state, Restoring: r.validator.installing.Load()}
	if size := r.FSM.Size(); !size.Durable && !r.growth.isBusy() {
		// Without a DataDir, snapshots are written to memory, so the estimate reserves room for writing
		// one. None is being written now, so don't count that room as heap usage.
		locks.Heap = max(0, state-size.Saved)
	}
	return locks
}

// throttle lets the garbage collector keep up with the log. A replica that is starting or catching
// up processes many MiB of entries in a burst, and the garbage can exhaust a container's memory
// before a periodic check would notice.
func (r *Replica) throttle() {
	if r.cfg.Throttle != nil {
		r.cfg.Throttle(hostmemory.Locks{State: r.FSM.Size().Memory, Restoring: r.running.Load() == nil})
	}
}

// throttledLog may wait for the garbage collector (by calling throttle) before it reads an entry.
// It wraps failStop rather than the reverse, because failStop would mistake the wait for a hung
// disk.
type throttledLog struct {
	*parallelLog
	throttle func()
}

func (l throttledLog) GetLog(index uint64, entry *raft.Log) error {
	l.throttle()
	return l.parallelLog.GetLog(index, entry)
}
