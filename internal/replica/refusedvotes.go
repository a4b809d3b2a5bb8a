package replica

import (
	"bytes"
	"fmt"

	"github.com/hashicorp/raft"
)

// Fault (hazard 39): Raft refuses votes that the algorithm grants, so that no server can win
// although a majority is alive.
//
//   - Raft rejects a candidate that is not a voter in the receiver's configuration, which may lack
//     the entry that promoted the candidate. Suppose that the leader dies after it has replicated a
//     promotion only to the promoted server. That server is rejected, and all others lack an entry.
//   - Raft rejects all candidates while it knows a leader. It drops that leader only after its
//     long timeout. A candidate can hear a leader without following it, and then never drops it.
//
// Repair: a vote does not consult the configuration (Ongaro's thesis, 4.1), and a suspected
// leader does not count. A removed server cannot disrupt the cluster, because voters deny pre-votes
// while they have a leader.

// editVoteRequest edits a request, so that Raft decides a vote by the candidate's log only.
//
// Only a follower may be told to campaign. A leader would depose itself. A candidate would accept a
// larger configuration from its leader during its campaign, and could win with too few votes.
func (r *Replica) editVoteRequest(command any) error {
	running := r.running.Load()
	if running == nil {
		return nil
	}
	switch c := command.(type) {
	case *raft.RequestVoteRequest:
		c.ID = nil // without an ID, Raft skips the lookup
		// With this flag, Raft considers the candidate although it knows a leader.
		c.LeadershipTransfer = c.LeadershipTransfer || r.suspectedLeader(running) != ""
	case *raft.RequestPreVoteRequest:
		candidate := c.ID
		c.ID = acceptedID(running.GetConfiguration().Configuration(), candidate)
		isVoter := bytes.Equal(c.ID, candidate)
		if isVoter {
			r.candidates.note(r.lastContact(), raft.ServerID(candidate), logEnd{c.LastLogTerm, c.LastLogIndex})
			r.confirmSuspicion()
		}
		if leader := r.suspectedLeader(running); leader != "" {
			// While Raft knows a leader, it considers only a request with that leader's address. It uses
			// the address for nothing else.
			c.Addr = []byte(leader)
		}
		r.campaignIfRemoved(running)
	case *raft.TimeoutNowRequest:
		if state := running.State(); state != raft.Follower {
			return fmt.Errorf("only a follower can begin a campaign; this server's state is %s", state)
		}
	}
	return nil
}

// suspectedLeader returns the leader that Raft remembers if this server suspects it, and otherwise
// "".
func (r *Replica) suspectedLeader(running *raft.Raft) raft.ServerAddress {
	leader, _ := running.LeaderWithID()
	if silent, gone := r.suspects(); !silent && !gone {
		return ""
	}
	return leader
}

// acceptedID returns candidate if it is a voter in conf, and otherwise any voter. Raft uses the ID
// of a pre-vote only for that lookup.
func acceptedID(conf raft.Configuration, candidate []byte) []byte {
	voter := candidate
	for _, s := range conf.Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		if s.ID == raft.ServerID(candidate) {
			return candidate
		}
		voter = []byte(s.ID)
	}
	return voter
}
