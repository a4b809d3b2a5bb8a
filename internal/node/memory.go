package node

import (
	"cmp"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/hostmemory"
	"github.com/godistlock/distlock/raftfsm"
)

const (
	// busyHeapCheck is short, because a voter under load allocates over 100 MiB in a second.
	busyHeapCheck = 25 * time.Millisecond
	// idleHeapCheck applies while the locks take little memory.
	idleHeapCheck = 250 * time.Millisecond
)

// hasMemoryLimit reports whether the locks of the cluster could bring this process to a limit.
func (c *Config) hasMemoryLimit() bool { return c.MayVote && c.Memory != hostmemory.Limits{} }

func (c *Config) newBudget() *hostmemory.Budget { return hostmemory.NewBudget(c.Memory, c.Dir != "") }

// capacity returns the greatest MaxState of this process, or 0 if it has no limit.
func (c *Config) capacity() int64 {
	if c.MaxState != 0 || !c.hasMemoryLimit() {
		return c.MaxState
	}
	return c.newBudget().Capacity()
}

// watchMemory announces each change of the default MaxState, and starts early garbage collections.
// It blocks until the node stops.
func (n *Node) watchMemory() {
	cfg := &n.Config
	budget := cfg.newBudget()
	for {
		size := cfg.Heap.Read()
		locks := n.LocalRaft.Locks()
		maxState := cmp.Or(cfg.MaxState, budget.Update(time.Now(), size, locks))
		if n.maxState.Swap(maxState) != maxState {
			n.Announce()
		}
		pause := time.Until(base.NextTick(idleHeapCheck))
		if n.collector.Applies(locks) {
			n.collector.Throttle()
			pause = busyHeapCheck
		}
		select {
		case <-time.After(pause):
		case <-n.ctx.Done():
			return
		}
	}
}

// Throttle is replica.Config.Throttle.
func (n *Node) Throttle(locks hostmemory.Locks) {
	if n.collector.Applies(locks) {
		n.collector.Throttle()
	}
}

// FreeOldState collects the garbage after a snapshot has replaced the state. It blocks the replica
// meanwhile, because the heap is at its peak, and a burst of entries follows.
func (n *Node) FreeOldState(size raftfsm.Size) {
	if n.collector.Applies(hostmemory.Locks{State: size.Memory}) {
		n.Config.Heap.Collect()
	}
}
