package replica

import (
	"github.com/godistlock/distlock/internal/base"
	"github.com/hashicorp/raft"
)

// A candidate can win the pre-vote and still lose the election, if a slow leader's entries reach
// other voters in between. Its vote request ends that leader's term all the same. Only the voters
// with the longer log can win now, but they have just heard from the leader, and would wait a full
// timeout for its next heartbeat. On overloaded processes, that is long enough for every session to
// expire.
//
// So a follower that loses its leader to a candidate with an outdated log cuts the timeout short.
// It waits for just one HeartbeatInterval, in case the candidate wins without its vote.

// followUpOnVote schedules an early timeout if req, which is about to be passed to Raft, ends the
// term of this follower's leader. It does not block.
func (r *Replica) followUpOnVote(running *raft.Raft, req *raft.RequestVoteRequest) {
	_, deposed := running.LeaderWithID()
	candidate := raft.ServerID(req.ID)
	isFollowing := deposed != "" && deposed != r.id()
	if !isFollowing || candidate == r.id() || req.Term <= running.CurrentTerm() {
		return
	}
	term, candidateLog := req.Term, logEnd{req.LastLogTerm, req.LastLogIndex}
	r.cfg.Spawner.GoIn(&r.watching, func() { // exits after the wait, or when Raft stops
		r.enterTerm(0) // waits until Raft has handled the request
		if r.sleep(HeartbeatInterval) != nil {
			return
		}
		last := r.lastContact()
		heardFromWinner := last.from != "" || !r.Leader().IsZero()
		if last.term != term || heardFromWinner || !r.isAheadOf(candidateLog) {
			return
		}
		// Don't wait for the candidate's turn to campaign, or for the deposed leader's. An empty log
		// ranks last.
		r.candidates.record(last, candidate, candidateLog)
		r.candidates.record(last, deposed, logEnd{})
		r.suspicion.mu.Lock()
		defer r.suspicion.mu.Unlock()
		r.suspicion.timedOut = last
		base.Wake(r.wake)
	})
}

// isAheadOf reports whether this server's log is more up to date than the given one.
func (r *Replica) isAheadOf(other logEnd) bool {
	index, term, ok := r.lastEntry()
	return ok && logEnd{term, index}.compare(other) > 0
}
