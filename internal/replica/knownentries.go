package replica

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"
)

// Bug (raft #697, hazard 34): when a leader sends entries that the follower already has,
// hashicorp/raft deviates from the Raft algorithm in three ways.
//
// Workaround: the validator rewrites these requests or responds to them itself.
//
//   - Raft installs a snapshot even if the follower's log extends past it. It then deletes the
//     whole log, including acknowledged entries, but still remembers the old last index, and panics
//     when it has to apply one of the deleted entries. The validator acknowledges such a snapshot
//     without installing it.
//   - Raft compares a request's previous entry with its cached last entry. If the cached one came
//     from a deposed leader, the follower rejects all entries and is sent the same snapshot over
//     and over. Applied entries are committed and therefore match every leader's log, so the
//     validator strips them from the request and skips the comparison.
//   - Raft applies the leader's commit index to the follower's whole log, but it is only valid up
//     to the last entry that the request matches or carries. The validator caps it there.

// localLog gives access to this server's copy of the log.
type localLog struct {
	Log     raft.LogStore
	Applied func() uint64 // last index passed to the state machine; 0 before Raft runs
}

// has reports whether this server has applied or durably stored the leader's entry with the given
// index and term.
func (h localLog) has(index, term uint64) bool {
	if index <= h.Applied() {
		return true
	}
	var l raft.Log
	if h.Log.GetLog(index, &l) != nil || l.Term != term {
		return false
	}
	_, err := h.Log.LastIndex() // waits until the entry is durable; see parallelLog
	return err == nil
}

// adapt rewrites an AppendEntries request so that hashicorp/raft handles it as the Raft algorithm
// specifies.
//
// Invariant: a follower never commits an entry that it hasn't matched against the leader's log.
// Entries beyond this request may be a deposed leader's, so without the cap on LeaderCommitIndex,
// the follower could apply entries that the cluster never committed.
func (h localLog) adapt(a *raft.AppendEntriesRequest) {
	sent := uint64(len(a.Entries))
	a.LeaderCommitIndex = min(a.LeaderCommitIndex, a.PrevLogEntry+sent)
	if applied := h.Applied(); a.PrevLogEntry <= applied {
		a.Entries = a.Entries[min(sent, applied-a.PrevLogEntry):]
		// Applied entries match every leader's log, so make Raft skip its check of the previous entry.
		a.PrevLogEntry, a.PrevLogTerm = 0, 0
	}
}

// tryAckKnownSnapshot acknowledges a snapshot without involving Raft if the snapshot contains
// nothing new, and reports whether it did.
func (h localLog) tryAckKnownSnapshot(rpc raft.RPC) bool {
	s := rpc.Command.(*raft.InstallSnapshotRequest)
	if !h.has(s.LastLogIndex, s.LastLogTerm) {
		return false
	}
	// Drain the snapshot, because the leader sends all of it before it reads the response.
	_, err := io.Copy(io.Discard, rpc.Reader)
	rpc.Respond(&raft.InstallSnapshotResponse{Term: s.Term, Success: err == nil}, err)
	return true
}

// dropContradicted deletes all entries up to the newest snapshot's index if the log's entry at that
// index has a different term. This happens when a process dies after storing the leader's snapshot
// but before deleting its own log.
func dropContradicted(log raft.LogStore, newest *raft.SnapshotMeta) error {
	var l raft.Log
	switch err := log.GetLog(newest.Index, &l); {
	case errors.Is(err, raft.ErrLogNotFound):
		return nil
	case err != nil || l.Term == newest.Term:
		return err
	}
	first, err := log.FirstIndex()
	if err != nil {
		return err
	}
	return log.DeleteRange(first, newest.Index)
}

// lastDeletable returns the last index that is safe to delete when Raft tries to delete the whole
// log, from lo to hi. Raft deletes the log after installing a snapshot, but then behaves as if the
// entries after the snapshot still existed. We keep those entries until Raft overwrites them with
// entries from the leader.
func (c *configurations) lastDeletable(lo, hi uint64) (uint64, error) {
	metas, err := c.snaps.List()
	if err != nil || len(metas) == 0 || metas[0].Index < lo {
		return hi, err
	}
	return min(hi, metas[0].Index), nil
}
