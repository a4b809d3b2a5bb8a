package replica

import (
	"fmt"
	"sync"

	"github.com/godistlock/distlock/raftfsm"
	"github.com/hashicorp/raft"
)

// Bug: Raft decides when to take a snapshot by counting entries, but our entries range from a few
// bytes to a MiB, so no count is a useful bound on the log's size.
//
// Workaround: the replica counts bytes and triggers the snapshots itself.

// Limits on the size of a member's log.
const (
	// minLog is both the log growth in bytes that triggers a snapshot and the amount of log retained
	// afterwards for slow followers. If half the state machine's size is more than minLog, we use that
	// for both instead. That way snapshots write at most twice as much as the log does, and a follower
	// that has just installed a snapshot still finds the following entries in the leader's log.
	//
	// A member's log therefore takes about twice minLog or the size of the last snapshot, whichever is
	// larger, plus any entries that arrive while a snapshot is being written. A follower that needs
	// older entries is sent the snapshot.
	minLog = 8 << 20

	// maxLog is how many bytes of log may accumulate while snapshots keep failing. Past this limit the
	// member stops rather than fill the host's disk or memory.
	maxLog = 1 << 30

	// entryCost is how many bytes we add to each entry's size when measuring the log, because a
	// restart has to read and apply every entry, however small.
	entryCost = 1 << 10
)

func logCost(l *raft.Log) int64 { return int64(len(l.Data)) + entryCost }

// snapshotThreshold returns the log growth in bytes that triggers a snapshot: half the state
// machine's size, but at least minLog. We cap that size at the size of the last snapshot, because
// state.Bytes is an estimate and can be far too high.
func snapshotThreshold(state raftfsm.Size) int64 { return max(minLog, min(state.Bytes, state.Saved)/2) }

// logGrowth counts the log bytes not yet covered by a snapshot, and decides when to take one.
type logGrowth struct {
	mu      sync.Mutex // guards the fields below
	limit   int64      // most log bytes to tolerate while snapshots fail; normally maxLog
	grown   int64      // log bytes (logCost) applied since the last snapshot started
	unsaved int64      // log bytes that a running or failed snapshot was meant to cover
	busy    bool       // a snapshot is being written
	failed  bool       // the last snapshot failed
}

// add counts applied entries and reports whether to take a snapshot. If it returns true, the caller
// must report the snapshot's result to logGrowth.done.
//
// A snapshot is due when the log has grown by snapshotThreshold bytes. One is also due when the
// state machine has grown or shrunk by that much, because a new snapshot frees the memory of
// released locks and corrects the estimate of the state's size.
func (g *logGrowth) add(logs []*raft.Log, state raftfsm.Size) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, l := range logs {
		g.grown += logCost(l)
	}
	threshold := snapshotThreshold(state)
	logHasGrown := g.grown >= threshold
	stateHasChanged := max(state.Bytes-state.Saved, state.Saved-state.Bytes) >= threshold
	// After a failed snapshot, consider only log growth. The state's size still differs from that of
	// the last successful snapshot, so stateHasChanged would trigger a retry on every entry.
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

// done records the result of a snapshot. It reports whether the member has to stop, because the
// snapshot failed and the log has grown past its limit.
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

// measuredFSM wraps the state machine to pace and measure its work. It may wait for the garbage
// collector before applying each entry, and it reports each applied batch to a callback.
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
	if r.running.Load() == nil { // still in NewRaft; a later entry will trigger the snapshot
		return
	}
	if !r.growth.add(logs, r.FSM.Size()) {
		return
	}
	r.cfg.Spawner.GoIn(&r.background, func() { // exits when the snapshot finishes or Raft stops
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

// Snapshot takes a snapshot. Raft then deletes the entries that the snapshot covers, but keeps at
// least the given number of entries at the tail of the log.
func (r *Replica) Snapshot(trailing uint64) error {
	return r.validator.betweenInstallations(func() error {
		if err := r.reload(func(conf *raft.ReloadableConfig) { conf.TrailingLogs = trailing }); err != nil {
			return err
		}
		// It is safe to wait for the snapshot's future without Replica.Await, which guards against
		// futures that Raft drops on shutdown. Raft receives this future from an unbuffered channel, so
		// it can't be left in a queue, and is always resolved. Raft also logs any error.
		return r.running.Load().Snapshot().Error()
	})
}

// lastEntries returns how many of the newest log entries it takes to reach the given size in bytes.
// If the whole log is smaller than that, it returns the total number of entries.
func (r *Replica) lastEntries(size int64) (n uint64) {
	last, err := r.store.LastIndex()
	if err != nil {
		return 0
	}
	for ; size > 0 && n < last; n++ {
		r.throttle()
		var l raft.Log
		if err := r.store.GetLog(last-n, &l); err != nil {
			break // reached the start of the log
		}
		size -= logCost(&l)
	}
	return n
}
