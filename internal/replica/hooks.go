package replica

import (
	"time"

	"github.com/godistlock/distlock/internal/replica/store"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/hashicorp/raft"
)

// Hooks supplies a process's wall clock, and lets tests replace it and inject faults. Production
// uses the zero value. No hook may skip or shorten a safety rule, because tests must exercise the
// same rules as production.
type Hooks struct {
	// Store wraps the log store. Errors from the wrapper are handled like errors from the store itself
	// (see failStop).
	Store func(store.Store) store.Store
	// Snapshots wraps the snapshot store.
	Snapshots func(raft.SnapshotStore) raft.SnapshotStore
	// Opened is called with each new server's state machine, before any entry is applied.
	Opened func(*raftfsm.FSM)
	// Applied is called on Raft's FSM goroutine with each entry's result, just before Config.OnResult.
	Applied func(*raftfsm.Result)
	Wall    func() time.Time // the wall clock; default time.Now
	Yield   func()           // replaces runtime.Gosched when measuring scheduling lag
	// FenceFloor returns a lower bound for a new cluster's fencing tokens. The bound applies even if
	// the wall clock would give a lower one.
	FenceFloor func() uint64
	// NoSetupWarnings disables warnings about the deployment, which are meaningless in tests.
	NoSetupWarnings bool
	// NewWitness means that the test has just created the witness, so a missing record hides no
	// cluster. The process then skips the first start's wait, as it does on loopback.
	NewWitness bool
	// IsFirstCluster reports whether the test knows that no cluster has granted a lock on its network
	// yet. The grace period then has no locks to wait for. It may be nil.
	IsFirstCluster func() bool
	// AcceptsLongLocks makes a cluster without a witness or a DataDir accept detached locks and
	// cooldowns of any duration.
	AcceptsLongLocks bool
}

// WallClock returns the wall-clock time. It is used for display, for job schedules and as a lower
// bound for fencing tokens, never to expire a lock or a session.
func (h Hooks) WallClock() time.Time {
	if h.Wall == nil {
		return time.Now()
	}
	return h.Wall()
}

// FirstFence returns the value that all of a new cluster's fencing tokens must exceed. This is the
// given time in Unix microseconds, or the result of FenceFloor if that is higher.
func (h Hooks) FirstFence(clock time.Time) int64 {
	if h.FenceFloor == nil {
		return clock.UnixMicro()
	}
	return max(clock.UnixMicro(), int64(h.FenceFloor()))
}

func (h Hooks) wrap(log store.Store, snaps raft.SnapshotStore) (store.Store, raft.SnapshotStore) {
	if h.Store != nil {
		log = h.Store(log)
	}
	if h.Snapshots != nil {
		snaps = h.Snapshots(snaps)
	}
	return log, snaps
}
