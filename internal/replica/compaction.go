package replica

import (
	"fmt"
	"sync"

	"github.com/godistlock/distlock/raftfsm"
	"github.com/hashicorp/raft"
)

// Fault: Raft counts entries to decide when a snapshot is due, but an entry has between a few bytes
// and a MiB. So no count bounds the log. Repair: the replica counts bytes, and takes the snapshots.

// Bounds of the log that a member keeps.
const (
	// minLog is how many bytes of log trigger a snapshot, and how many are kept after it for slow
	// followers. For a large state both are half of the state's size. Snapshots then cost at most
	// twice as many writes as the log, and a follower that installs a snapshot still finds the next
	// entries in the leader's log.
	//
	// So the log of a member takes about twice minLog, or the size of the last snapshot if that is
	// more, plus the entries that arrive during a snapshot. A follower that lacks older entries gets
	// the snapshot.
	minLog = 8 << 20

	// maxLog bounds the bytes of log that accumulate while snapshots fail. Beyond it the member
	// stops, so that the log does not fill the host's disk or memory.
	maxLog = 1 << 30

	// entryCost is the fixed cost of an entry, in bytes. A restart reads and applies every entry.
	entryCost = 1 << 10
)

func logCost(l *raft.Log) int64 { return int64(len(l.Data)) + entryCost }

// snapshotThreshold returns the bytes of log that trigger a snapshot: minLog, or more for a large
// state. The size of the last snapshot limits it, because state.Bytes is an estimate that may be
// far too large.
func snapshotThreshold(state raftfsm.Size) int64 { return max(minLog, min(state.Bytes, state.Saved)/2) }

// logGrowth counts the bytes of log that no snapshot has replaced, and decides when one is due.
type logGrowth struct {
	mu      sync.Mutex // guards the fields below
	limit   int64      // maxLog
	grown   int64      // log since the last snapshot began, by logCost
	unsaved int64      // older log that no snapshot has replaced
	busy    bool       // a snapshot is being written
	failed  bool       // the last snapshot failed
}

// add counts applied entries and reports whether a snapshot is due. If so, the caller must call
// done afterwards. A snapshot is due after snapshotThreshold bytes, or when the state's size has
// changed by as much. In that case the new snapshot frees the memory of released locks and corrects
// the size estimate.
func (g *logGrowth) add(logs []*raft.Log, state raftfsm.Size) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, l := range logs {
		g.grown += logCost(l)
	}
	threshold := snapshotThreshold(state)
	logHasGrown := g.grown >= threshold
	stateHasChanged := max(state.Bytes-state.Saved, state.Saved-state.Bytes) >= threshold
	// After a failure only the log counts, because the state's difference stays, and would cause
	// another attempt at every entry.
	due := logHasGrown || stateHasChanged && !g.failed
	if g.busy || !due {
		return false
	}
	g.unsaved += g.grown
	g.busy = true
	g.grown = 0
	return true
}

// isBusy reports whether a snapshot is being written.
func (g *logGrowth) isBusy() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.busy
}

// done records the result of a snapshot. It reports whether the member has to stop.
func (g *logGrowth) done(err error) (mustStop bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.busy = false
	g.failed = err != nil
	if err == nil {
		g.unsaved = 0
	}
	return g.unsaved > g.limit
}

// measuredFSM calls throttle before each entry, and reports the entries that it has applied.
type measuredFSM struct {
	*raftfsm.FSM
	throttle func()
	applied  func([]*raft.Log)
}

var _ raft.BatchingFSM = (*measuredFSM)(nil)

func (f *measuredFSM) ApplyBatch(logs []*raft.Log) []any {
	out := make([]any, len(logs))
	for i, l := range logs {
		f.throttle()
		out[i] = f.Apply(l)
	}
	f.applied(logs)
	return out
}

// compactIfDue starts a snapshot in the background if one is due.
func (r *Replica) compactIfDue(logs []*raft.Log) {
	if r.running.Load() == nil { // NewRaft has not returned yet; later entries trigger the snapshot
		return
	}
	if !r.growth.add(logs, r.FSM.Size()) {
		return
	}
	r.cfg.Spawner.GoIn(&r.background, func() { // ends with the snapshot, or with Raft
		err := r.compact()
		mustStop := r.growth.done(err)
		if mustStop {
			r.store.Poison(fmt.Errorf("%s: the log has grown by %d MiB since the last snapshot, and the next one fails: %w",
				storeName(r.cfg.Dir), r.growth.limit>>20, err))
		}
	})
}

// compact takes a snapshot, and keeps enough of the log for slow followers.
func (r *Replica) compact() error { return r.Snapshot(r.lastEntries(snapshotThreshold(r.FSM.Size()))) }

// Snapshot takes a snapshot. Raft then deletes the entries that it covers, except for the last
// trailing entries of the log.
func (r *Replica) Snapshot(trailing uint64) error {
	return r.validator.betweenInstallations(func() error {
		if err := r.reload(func(conf *raft.ReloadableConfig) { conf.TrailingLogs = trailing }); err != nil {
			return err
		}
		// This future needs no Await, because Raft takes it from an unbuffered channel and always
		// answers it. Raft also logs the error.
		return r.running.Load().Snapshot().Error()
	})
}

// lastEntries returns how many entries at the end of the log add up to size bytes. For a shorter
// log it returns the number of all entries.
func (r *Replica) lastEntries(size int64) (n uint64) {
	last, err := r.store.LastIndex()
	if err != nil {
		return 0
	}
	for ; size > 0 && n < last; n++ {
		r.throttle()
		var l raft.Log
		if err := r.store.GetLog(last-n, &l); err != nil {
			break // the log begins here
		}
		size -= logCost(&l)
	}
	return n
}
