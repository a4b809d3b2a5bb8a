package replica

import (
	"bytes"
	"fmt"

	"github.com/hashicorp/raft"
)

// Bug (hazard 39): hashicorp/raft denies votes that the Raft algorithm would grant, which can leave
// the cluster without a leader even though a majority is alive.
//
//   - It rejects a candidate that isn't a voter in the receiver's configuration, but the receiver
//     may be missing the entry that promoted the candidate. Suppose the leader dies after
//     replicating a promotion only to the promoted server. That server is rejected as a non-voter,
//     and every other candidate is missing an entry.
//   - It rejects all candidates while it knows of a leader, and only forgets that leader after its
//     long timeout. A candidate can hear from a leader without following it, in which case it never
//     forgets it.
//
// Workaround: ignore the configuration when voting (Ongaro's thesis, 4.1), and disregard a
// suspected leader. A removed server still can't disrupt the cluster, because voters deny pre-votes
// while they have a leader.

// editVoteRequest rewrites a vote request so that Raft decides it based only on the candidate's
// log. What the request reveals about the election is passed on to this server's own campaign.
//
// It also rejects TimeoutNow, the request to start an election, unless this server is a follower. A
// leader that acted on TimeoutNow would depose itself, and a candidate would no longer become a
// follower when it hears from the leader of its term.
//
// What it reads may be outdated by the time Raft handles the request, but that can only cause or
// delay an election. The edits leave the candidate's term and log position alone, as well as the
// address under which a vote is recorded, so Raft still votes once per term and only for an
// up-to-date log. If TimeoutNow reaches a candidate after all, stalequorum.go keeps that safe.
func (r *Replica) editVoteRequest(command any) error {
	running := r.running.Load()
	if running == nil {
		return nil
	}
	switch c := command.(type) {
	case *raft.RequestVoteRequest:
		r.followUpOnVote(running, c)
		c.ID = nil // without an ID, Raft doesn't check that the candidate is a voter
		// This flag makes Raft consider the candidate even though it knows of a leader.
		c.LeadershipTransfer = c.LeadershipTransfer || r.suspectedLeader(running) != ""
	case *raft.RequestPreVoteRequest:
		candidate := c.ID
		c.ID = acceptedID(running.GetConfiguration().Configuration(), candidate)
		isVoter := bytes.Equal(c.ID, candidate)
		if isVoter {
			// A request for a term that has already begun belongs to an earlier election, and the
			// sender's log may have grown since.
			if last := r.lastContact(); c.Term > last.term {
				r.candidates.record(last, raft.ServerID(candidate), logEnd{c.LastLogTerm, c.LastLogIndex})
			}
			r.confirmSuspicion()
		}
		if leader := r.suspectedLeader(running); leader != "" {
			// While Raft knows of a leader, it only considers pre-vote requests from that leader's address.
			// We suspect that the leader has failed, so make the request appear to come from the leader's
			// address. Raft doesn't use the address for anything else.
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

// suspectedLeader returns Raft's current leader if this server suspects that it has failed, and ""
// otherwise.
func (r *Replica) suspectedLeader(running *raft.Raft) raft.ServerAddress {
	leader, _ := running.LeaderWithID()
	if silent, gone := r.suspects(); !silent && !gone {
		return ""
	}
	return leader
}

// acceptedID returns an ID that passes Raft's check that the candidate is a voter: candidate itself
// if it is a voter in conf, and any voter otherwise. Raft uses a pre-vote's ID only for that check.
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
