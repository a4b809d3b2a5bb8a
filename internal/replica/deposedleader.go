package replica

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"
)

// Fault (raft #119, hazard 37): Raft does not wait for its replication goroutines when a leader is
// deposed. They go on reading the log, which the next leader changes, and send what they read under
// the old term. A follower then stores entries of a term that it has not reached, or a request
// joins the entries of two logs, and the logs diverge.
//
// Repair: a request leaves only in the server's current term. Raft raises its term before another
// leader can change its log, and a request is complete before it gets here. So if the term is still
// the request's, all of it comes from that term's log.

var errDeposed = errors.New("the term of this request has ended")

// currentTermOnly is a transport that sends entries and snapshots only in the current term.
type currentTermOnly struct {
	raftTransport
	term func() uint64
}

func (t currentTermOnly) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if req.Term != t.term() {
		return errDeposed
	}
	return t.raftTransport.AppendEntries(id, addr, req, resp)
}

func (t currentTermOnly) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if req.Term != t.term() {
		return errDeposed
	}
	return t.raftTransport.InstallSnapshot(id, addr, req, resp, data)
}

// currentTerm returns Raft's term, or 0 before Raft runs.
func (r *Replica) currentTerm() uint64 {
	if running := r.running.Load(); running != nil {
		return running.CurrentTerm()
	}
	return 0
}
