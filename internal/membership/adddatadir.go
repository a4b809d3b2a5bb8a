package membership

import (
	"context"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/raftfsm"
)

// terminateForDataDirs terminates an in-memory cluster if a process with a DataDir has the same
// name as a lost voter, and no other process can replace that voter.
//
// This happens when a rolling update adds DataDirs and kills the old processes. The next kill could
// cost the cluster its quorum, and it would be stuck, because a new pod at a different address
// doesn't prove that the old pod is dead. The cluster therefore terminates while it can still
// commit that decision, and the processes with a DataDir bootstrap its successor. A cluster with a
// witness doesn't need proof of death, so it is exempt.
func (mg *Manager) terminateForDataDirs(ctx context.Context, term *leader.Term, v planner.Inputs) error {
	state := term.View()
	grants := state.Open() && !state.InGracePeriod() && !state.Dissolved()
	if !grants || state.Durable() || state.Witnessed() {
		return nil
	}
	lost := mg.lostVoters(v)
	if len(lost) == 0 {
		return nil
	}
	living := 1
	successor := false
	for _, m := range mg.peers.Gossip.Members() {
		otherMember := m.Instance != mg.cfg.Instance && m.Cluster == state.Cluster()
		if !otherMember || !gossip.IsLive(m) || m.Leaving {
			continue
		}
		living++
		if m.MayVote && !m.Durable && planner.SuffrageOf(v.Config, m.Server) != planner.Voter {
			return nil // m can replace the lost voter
		}
		if m.MayVote && m.Durable && lost[m.Name] {
			successor = true
		}
	}
	if !successor || living < mg.cfg.Expect {
		return nil
	}
	mg.cfg.Logger.Warn("this cluster ends: only processes with a DataDir can replace its lost voter; " +
		"they bootstrap the next cluster, and all ordinary locks are lost; no action is needed if a rolling update is adding DataDir")
	_, err := term.Propose(ctx, raftfsm.Retire{Term: term.Number})
	return err
}

// lostVoters returns the process names of all lost voters.
func (mg *Manager) lostVoters(v planner.Inputs) map[string]bool {
	names := map[string]bool{}
	for _, c := range v.Members {
		if c.Lost && planner.SuffrageOf(v.Config, c.Server) == planner.Voter {
			names[mg.peers.NameOf(c.Server)] = true
		}
	}
	return names
}
