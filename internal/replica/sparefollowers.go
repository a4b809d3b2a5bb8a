package replica

import (
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/hashicorp/raft"
)

// A commit needs only the fastest majority. But Raft also sends each entry to the other followers
// as soon as it can, and each request costs two processes a wake-up, and one of them a disk write.
//
// So a follower that confirms only committed entries rests until spareInterval after that request.
// Its next request has all the entries of the meantime. The followers of the majority never rest.
// If one of them stalls, one commit waits for the end of the rest. Safety is not affected, because
// a rest only delays an answer, as the network may.
//
// The follower with the lowest ID never rests either. All processes ask it first after the leader's
// death, and a shorter log would cost it the election, and each of them a second handshake.

// spareInterval is the least time between two requests to a follower that no commit waits for. It
// has no effect if a request takes longer anyway, or if entries are rarer.
const spareInterval = base.RoundTrip / 5

// restingTransport makes the followers rest that the last commit has not needed. It is below
// transport, so that LastContact reports a match only when Raft learns it too.
type restingTransport struct {
	raftTransport
	replica *Replica
}

func (t restingTransport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	sent := time.Now()
	err := t.raftTransport.AppendEntries(id, addr, req, resp)
	isStored := err == nil && resp.Success
	if isStored && t.wasOvertaken(req) && !t.campaignsFirst(id) {
		t.replica.sleep(spareInterval - time.Since(sent))
	}
	return err
}

// wasOvertaken reports whether others have committed the entries of req. A request that was only a
// part of a backlog does not count, because its follower must catch up.
func (t restingTransport) wasOvertaken(req *raft.AppendEntriesRequest) bool {
	running := t.replica.running.Load()
	if running == nil || len(req.Entries) == 0 {
		return false
	}
	last := req.Entries[len(req.Entries)-1].Index
	return req.LeaderCommitIndex <= last && last <= running.CommitIndex()
}

// campaignsFirst reports whether id would be the first to campaign if all logs were equal.
func (t restingTransport) campaignsFirst(id raft.ServerID) bool {
	voters := t.replica.voters()
	return hasServer(voters, id) && new(candidates).rank(voters, id, t.replica.id()) == 0
}
