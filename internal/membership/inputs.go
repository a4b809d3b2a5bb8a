package membership

import (
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership/planner"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/hashicorp/raft"
)

// plannerInputs builds the planner's input from the Raft configuration, the replicated state and
// gossip.
func (mg *Manager) plannerInputs(term *leader.Term, conf raft.Configuration, index uint64) planner.Inputs {
	ts := mg.stateOf(term)
	state := term.View()
	self := mg.host.Facts()
	v := planner.Inputs{Index: index, Voters: state.Voters(), Standbys: standbys, Leader: self.Server, Durable: state.Durable(), Dead: make(map[wire.UUID]bool)}
	roles := make(map[wire.UUID]planner.Suffrage)
	for _, s := range conf.Servers {
		id, err := wire.ParseUUID(string(s.ID))
		if err != nil {
			continue
		}
		suffrage := planner.Nonvoter
		if s.Suffrage == raft.Voter {
			suffrage = planner.Voter
		}
		v.Config = append(v.Config, planner.Server{ID: id, Suffrage: suffrage})
		roles[id] = suffrage
	}
	now := time.Now()
	// As in package rules, a leave notice only proves a server dead once it has stopped responding.
	for id := range roles {
		v.Dead[id] = mg.host.SaidGoodbye(id) && term.UnresponsiveFor(id, now) > leader.HeardWithin
	}
	for _, dead := range state.Dead() {
		v.Dead[dead] = true
	}
	members := mg.peers.Gossip.Members()
	zones := zonesOfNodes(members)
	connected := mg.host.ConnectedTo(term)
	v.Format = term.Format()
	term.KeepUnsentGrants(slices.ContainsFunc(members, func(m gossip.Member) bool {
		return roles[m.Server] != 0 && m.Format < raftfsm.WitnessVersion // a server running v0.1.0
	}))
	v.Members = make([]planner.Candidate, 0, len(members))
	memory := make([]planner.Memory, 0, len(members))
	ts.mu.Lock()
	defer ts.mu.Unlock()
	v.ListPending = !ts.listKnown && !state.Witnessed() // with a witness, there's no roll call
	v.Witnessed = state.Witnessed()
	v.HasShrunk = !ts.shrunkAt.IsZero()
	v.CannotAdd = state.Witnessed() && self.WitnessFails
	responses := make(map[wire.UUID]responsiveness, len(roles))
	for id := range roles {
		if id != self.Server {
			responses[id] = ts.responsivenessLocked(term, id, now)
		}
		if responses[id].unresponsive && !v.Durable {
			ts.wasUnresponsive.note(id, base.GossipDelay)
		}
	}
	for _, m := range members {
		if m.Cluster != state.Cluster() {
			continue
		}
		role := roles[m.Server]
		heard := responses[m.Server]
		backoff := now.Before(ts.backoff[m.Server].until)
		// Gossip reports a process as alive even if it can't accept connections.
		alive := gossip.IsLive(m) && !(m.Exhausted && heard.longUnresponsive)
		// A standby that the leader can't reach is useless. It is added again once it responds.
		lost := heard.longUnresponsive && (!alive || role == planner.Nonvoter)
		if role != 0 && !v.Durable {
			alive = !heard.unresponsive // gossip takes seconds to notice a failure or a recovery
		}
		// A candidate that didn't respond is skipped for a while, so that others get a chance.
		postponed := role == 0 && backoff
		// A server can only be added once it has verified its witness and the leader can write it to the
		// witness record.
		hasNoRole := state.Witnessed() && m.Witness && role == 0
		awaitsWitness := hasNoRole && (m.Unverified || v.CannotAdd)
		// An open connection isn't enough if the server was recently unresponsive, because a connection
		// to a machine that vanished stays open.
		livenessUnknown := role == 0 && (!connected[m.Instance] || ts.wasUnresponsive.within(m.Server, base.GossipDelay))
		fits := mayVoteIn(m, state.Durable(), state.Witnessed())
		v.Members = append(v.Members, planner.Candidate{
			Server: m.Server, Name: m.Name,
			Alive:            alive && !lost,
			MayVote:          fits && !postponed,
			AwaitsWitness:    fits && awaitsWitness,
			LacksWitness:     !fits && mayVoteIn(m, state.Durable(), false),
			Stopping:         ts.stopping.has(m.Instance) || m.Instance == mg.cfg.Instance && mg.stopping.Load(),
			Leaving:          m.Leaving || ts.isLeavingLocked(m),
			Overdue:          m.Overdue,
			Unresponsive:     heard.unresponsive && !v.Durable,
			LeaveWaitExpired: heard.leaveWaitExpired && !v.Durable,
			LivenessUnknown:  livenessUnknown,
			Lost:             lost,
			CaughtUp:         role != 0 && !backoff && keepsUp(term, m.Server, now),
			Unlisted:         ts.isUnlistedLocked(m.Server),
			Findable:         state.Witnessed() || ts.listed.has(m.Server),
			Format:           m.Format,
			Since:            m.Started,
			Zone:             uint32(zones.zoneOf(m)),
			PlatformNode:     uint32(m.Zone),
			Kernel:           uint32(m.Machine),
		})
		memory = append(memory, memoryOf(term, m))
	}
	v.ExcludeTooSmall(memory)
	for _, s := range v.Config { // add the servers that gossip doesn't know
		if !hasCandidate(v.Members, s.ID) {
			_, leaving := ts.leaving[s.ID]
			heard := responses[s.ID]
			v.Members = append(v.Members, planner.Candidate{
				Server: s.ID, Leaving: leaving, Unresponsive: heard.unresponsive && !v.Durable, LeaveWaitExpired: heard.leaveWaitExpired && !v.Durable,
				Lost: heard.longUnresponsive, UnknownToGossip: heard.unresponsive,
			})
		}
	}
	return v
}

// mayVoteIn reports whether m's settings allow it to vote in the given kind of cluster.
func mayVoteIn(m gossip.Member, durable, witnessed bool) bool {
	lacksWitness := witnessed && !m.Witness
	return m.MayVote && m.Durable == durable && !lacksWitness
}

// keepsUp reports whether server responded to the leader recently and has nearly the entire log.
func keepsUp(term *leader.Term, server wire.UUID, now time.Time) bool {
	return term.UnresponsiveFor(server, now) <= term.Replica.ResponseTimeout(server) && term.CaughtUp(server)
}

// isLeavingLocked reports whether m is the instance that asked for removal. A later instance of the
// same server is not leaving.
func (ts *termState) isLeavingLocked(m gossip.Member) bool {
	meta, ok := ts.leaving[m.Server]
	return ok && (meta.Instance.IsZero() || meta.Instance == m.Instance)
}

func hasCandidate(members []planner.Candidate, server wire.UUID) bool {
	for _, m := range members {
		if m.Server == server {
			return true
		}
	}
	return false
}
