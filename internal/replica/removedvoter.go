package replica

import (
	"slices"

	"github.com/hashicorp/raft"
)

// Fault (raft #635, hazard 40): a voter never campaigns once it has stored its removal. A candidate
// that lacks the entry may need that voter's vote, and cannot get it with a shorter log. So no
// server is elected, although a majority is alive.
//
// Repair: as in the algorithm, the server campaigns, commits the entry and steps down (Ongaro's
// thesis, 4.2.2).

// campaignIfRemoved starts an election in the background if this server may have lost its vote by
// an entry that is not committed. It is called when a candidate asks for that vote.
func (r *Replica) campaignIfRemoved(running *raft.Raft) {
	if leader, _ := running.LeaderWithID(); leader != "" || running.State() != raft.Follower {
		return
	}
	conf := running.GetConfiguration().Configuration()
	voters := slices.DeleteFunc(slices.Clone(conf.Servers), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
	committed := r.confs.Index(conf) <= max(running.CommitIndex(), running.AppliedIndex())
	if committed || hasServer(voters, r.id()) || r.campaigning.Swap(true) {
		return
	}
	r.background.Go(func() { // ends with the timeouts of its calls
		defer r.campaigning.Store(false)
		// The entry may be committed without this server's knowledge, and CampaignNow would then depose
		// a working leader.
		if r.winsPreVote(running, voters) {
			_ = r.CampaignNow() // after a failure, the candidate's next request repeats this
		}
	})
}

// winsPreVote reports whether a majority of voters has no leader and would vote for this server.
func (r *Replica) winsPreVote(running *raft.Raft, voters []raft.Server) bool {
	var last raft.Log
	if r.parallel.GetLog(running.LastIndex(), &last) != nil {
		return false
	}
	req := &raft.RequestPreVoteRequest{RPCHeader: r.header(), Term: running.CurrentTerm() + 1, LastLogIndex: last.Index, LastLogTerm: last.Term}
	answers := make(chan bool, len(voters))
	for _, v := range voters {
		r.background.Go(func() { // ends with the timeout of the call
			var resp raft.RequestPreVoteResponse
			answers <- r.transport.RequestPreVote(v.ID, v.Address, req, &resp) == nil && resp.Granted
		})
	}
	granted := 0
	for range voters {
		if <-answers {
			granted++
		}
		if granted > len(voters)/2 {
			return true
		}
	}
	return false
}
