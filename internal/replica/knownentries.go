package replica

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"
)

// Fault (raft #697, hazard 34): Raft differs from the algorithm in three cases when a leader sends
// entries that the follower already has. Repair: the validator edits or answers such requests.
//
//   - Raft installs a snapshot that ends within the follower's log. It then deletes the whole log,
//     acknowledged entries included, but remembers the old end of the log, and panics when it has
//     to apply an entry in between. The validator answers such a snapshot itself.
//   - Raft compares the entry before the new ones with the remembered last entry. If that was a
//     deposed leader's, the follower refuses all entries and gets the same snapshot again and
//     again. Applied entries are committed, so every leader has them: the validator drops them.
//   - Raft takes the leader's commit index as valid for the follower's whole log. It is valid only
//     up to the last entry that the request compares or brings.

// localLog gives access to this server's copy of the log.
type localLog struct {
	Log     raft.LogStore
	Applied func() uint64 // the last entry that went to the state machine; 0 before Raft runs
}

// has reports whether the entry (index, term) of a leader is in this server's state or log.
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

// adapt changes a request so that Raft handles it according to the algorithm.
func (h localLog) adapt(a *raft.AppendEntriesRequest) {
	sent := uint64(len(a.Entries))
	a.LeaderCommitIndex = min(a.LeaderCommitIndex, a.PrevLogEntry+sent)
	if applied := h.Applied(); a.PrevLogEntry <= applied {
		a.Entries = a.Entries[min(sent, applied-a.PrevLogEntry):]
		a.PrevLogEntry, a.PrevLogTerm = 0, 0 // Raft compares nothing
	}
}

// tryAnswerKnownSnapshot answers a snapshot without Raft if the snapshot contains nothing new, and
// reports whether it did.
func (h localLog) tryAnswerKnownSnapshot(rpc raft.RPC) bool {
	s := rpc.Command.(*raft.InstallSnapshotRequest)
	if !h.has(s.LastLogIndex, s.LastLogTerm) {
		return false
	}
	// The leader sends the whole snapshot before it reads the response.
	_, err := io.Copy(io.Discard, rpc.Reader)
	rpc.Respond(&raft.InstallSnapshotResponse{Term: s.Term, Success: err == nil}, err)
	return true
}

// dropContradicted deletes the entries up to the end of the newest snapshot if the log has another
// entry there. A process that dies between the two steps of an installation leaves such a log.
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

// lastDeletable returns the last index that may be deleted when Raft asks to delete the whole log,
// from lo to hi. Raft asks for that after it installs a snapshot, but continues as if the entries
// after the snapshot still existed. So those entries stay until Raft replaces them with the
// leader's.
func (c *configurations) lastDeletable(lo, hi uint64) (uint64, error) {
	metas, err := c.snaps.List()
	if err != nil || len(metas) == 0 || metas[0].Index < lo {
		return hi, err
	}
	return min(hi, metas[0].Index), nil
}
