package replica

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"
)

// Bug (raft #119, hazard 37): Raft doesn't wait for its replication goroutines when a leader is
// deposed. They keep reading the log while the new leader modifies it, and send what they read
// under the old term. A follower can then store entries from a term it hasn't reached, or receive a
// request that mixes entries from two logs, and the logs diverge.
//
// Workaround: send a request only if its term is still the server's current term.
//
// Invariant: everything in an outgoing request was read from the log as it stood in the request's
// term. This holds because Raft advances its term before another leader can modify its log, and
// because a request is fully built before we compare the terms.

var errDeposed = errors.New("the term of this request has ended")

// currentTermOnly is a transport that refuses to send entries or a snapshot unless the request's
// term is still this server's current term.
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
