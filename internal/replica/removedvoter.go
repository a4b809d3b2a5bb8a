package replica

import (
	"github.com/hashicorp/raft"
)

// Bug (raft #635, hazard 40): a voter never campaigns once it has stored the entry that removes it.
// A candidate without that entry may need this voter's vote, but can't get it because its log is
// shorter. No leader is elected, even though a majority is alive.
//
// Workaround: as the algorithm specifies, the removed server campaigns, commits the entry and steps
// down (Ongaro's thesis, 4.2.2).

// campaignIfRemoved starts an election in the background if this server has been removed or demoted
// by an entry that may be uncommitted. It is called when another server requests a pre-vote.
func (r *Replica) campaignIfRemoved(running *raft.Raft) {
	if leader, _ := running.LeaderWithID(); leader != "" && r.suspectedLeader(running) == "" {
		return
	}
	voters := r.voters()
	index := r.confs.Index(running.GetConfiguration().Configuration())
	committed := index <= max(running.CommitIndex(), running.AppliedIndex())
	if !committed && !hasServer(voters, r.id()) {
		// The entry that removes this voter may have been committed without our knowledge. If so, the
		// pre-vote keeps this campaign from deposing a healthy leader.
		r.startUnlessRunning(&r.campaigning, func() { r.campaign(voters, r.lastContact()) })
	}
}
