package membership

import (
	"context"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/raftfsm"
)

// endForDataDirs ends an in-memory cluster if a process with a DataDir has the name of a lost
// voter, and no other process can replace that voter.
//
// This happens in a rolling update that adds DataDirs and kills the processes. The next kill could
// cost the majority, and a new pod at another address does not prove that the old pod is dead. So
// the cluster ends while it still has a majority, and the processes with a DataDir bootstrap the
// next one. A cluster with a witness needs no such proof.
func (mg *Manager) endForDataDirs(ctx context.Context, term *leader.Term, v planner.Situation) error {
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
		"they bootstrap the next cluster, and all locks are lost; no action is needed if a rolling update is adding DataDir")
	_, err := term.Propose(ctx, raftfsm.Retire{Term: term.Number})
	return err
}

// lostVoters returns the names of the voters that are lost.
func (mg *Manager) lostVoters(v planner.Situation) map[string]bool {
	names := map[string]bool{}
	for _, c := range v.Members {
		if c.Lost && planner.SuffrageOf(v.Config, c.Server) == planner.Voter {
			names[mg.peers.NameOf(c.Server)] = true
		}
	}
	return names
}
