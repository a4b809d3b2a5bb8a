package replica

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/hashicorp/raft"
)

const (
	// missedContact is how long a follower must be without contact to an unreachable leader before it
	// campaigns. At least one heartbeat is missing then.
	missedContact = heartbeatGap + 25*time.Millisecond
	// electionStagger separates the campaigns of the followers, so that they do not split the votes.
	// They campaign in the order of their UUIDs.
	electionStagger = 150 * time.Millisecond
)

// CampaignAfter waits for this voter's turn. Then it starts an election if the server with the ID
// gone is still silent, and this voter has neither followed nor voted for another server since.
// CampaignAfter returns early when ctx ends.
func (r *Replica) CampaignAfter(ctx context.Context, gone wire.UUID, logger *slog.Logger) {
	rank, ok := r.rankWithout(gone)
	if !ok {
		return
	}
	heard := r.Raft.LastContact() // Raft also counts a granted vote as contact
	t := time.NewTimer(time.Duration(rank)*electionStagger + max(0, missedContact-time.Since(heard)))
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
		return
	}
	stillFollows := r.Leader() == gone && time.Since(r.Raft.LastContact()) >= missedContact
	// Raft forgets the leader when it refuses the vote of a candidate with a shorter log.
	refusedVote := r.Leader().IsZero() && r.Raft.LastContact().Equal(heard)
	if r.Raft.State() != raft.Follower || !stillFollows && !refusedVote {
		return
	}
	logger.Debug("the leader's process is gone: this server campaigns early", "leader", gone)
	if err := r.CampaignNow(); err != nil {
		logger.Debug("early campaign failed: the election starts after the timeout", "error", err)
	}
}

// rankWithout returns this server's position among the voters other than gone. It returns false if
// this server is not a voter.
func (r *Replica) rankWithout(gone wire.UUID) (int, bool) {
	roles, _ := r.Roles()
	self := r.cfg.Server
	if roles[self] != wire.Voter {
		return 0, false
	}
	var rest []wire.UUID
	for v, role := range roles {
		if role == wire.Voter && v != gone {
			rest = append(rest, v)
		}
	}
	slices.SortFunc(rest, func(a, b wire.UUID) int {
		if a.Less(b) {
			return -1
		}
		return 1
	})
	return slices.Index(rest, self), true
}
