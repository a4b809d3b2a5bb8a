package replica

import (
	"github.com/godistlock/distlock/internal/hostmemory"
	"github.com/hashicorp/raft"
)

// Locks estimates the memory of the locks in this process, which has the given name.
func (r *Replica) Locks(member string) hostmemory.Locks {
	state := r.FSM.MemoryIn(member)
	locks := hostmemory.Locks{State: state, Heap: state, Restoring: r.validator.installing.Load()}
	if size := r.FSM.Size(); !size.Durable && !r.growth.isBusy() {
		locks.Heap = max(0, state-size.Saved) // the state has room for a snapshot that is being written
	}
	return locks
}

// throttle lets the garbage collector keep up with the log. A replica that starts or catches up
// handles many MiB of entries in one go, and their garbage can fill a container before a timer
// would notice it.
func (r *Replica) throttle() {
	if r.cfg.Throttle != nil {
		r.cfg.Throttle(hostmemory.Locks{State: r.FSM.Size().Memory, Restoring: r.running.Load() == nil})
	}
}

// throttledLog calls throttle before it reads an entry. It is above failStop, which would take the
// wait for a disk that hangs.
type throttledLog struct {
	*parallelLog
	throttle func()
}

func (l throttledLog) GetLog(index uint64, entry *raft.Log) error {
	l.throttle()
	return l.parallelLog.GetLog(index, entry)
}
