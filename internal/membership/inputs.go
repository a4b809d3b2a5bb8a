package membership

import (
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
// gossip. It has no side effects.
func (mg *Manager) plannerInputs(term *leader.Term, conf raft.Configuration, index uint64) planner.Inputs {
	o := mg.observe(term, conf, index)
	o.ts.mu.Lock()
	defer o.ts.mu.Unlock()
	return o.inputsLocked()
}

// beginRound returns the planner's input for one iteration of Run. Unlike plannerInputs, it
// records which servers are unresponsive.
func (mg *Manager) beginRound(term *leader.Term, conf raft.Configuration, index uint64) planner.Inputs {
	o := mg.observe(term, conf, index)
	o.ts.mu.Lock()
	defer o.ts.mu.Unlock()
	v := o.inputsLocked()
	for _, c := range v.Members {
		if c.Unresponsive {
			o.ts.wasUnresponsive.note(c.Server, base.GossipDelay)
		}
	}
	return v
}

// observation holds the inputs that the leader gathers before it locks its termState.
type observation struct {
	mg    *Manager
	term  *leader.Term
	ts    *termState
	state *raftfsm.View
	now   time.Time

	cluster   planner.Inputs                 // the inputs that don't depend on termState
	roles     map[wire.UUID]planner.Suffrage // each server's role in the Raft configuration
	members   []gossip.Member
	zones     nodeZones
	connected map[wire.UUID]bool // the instances that have a connection to the leader

	witnessFails bool // the leader's own witness calls are failing
}

func (mg *Manager) observe(term *leader.Term, conf raft.Configuration, index uint64) *observation {
	o := &observation{mg: mg, term: term, ts: mg.stateOf(term), state: term.View()}
	self := mg.host.Facts()
	o.witnessFails = self.WitnessFails
	o.cluster = planner.Inputs{
		Index: index, Voters: o.state.Voters(), Standbys: standbys, Leader: self.Server,
		Durable: o.state.Durable(), Witnessed: o.state.Witnessed(), CannotAdd: o.state.Witnessed() && self.WitnessFails,
	}
	o.cluster.Config, o.roles = serversOf(conf)
	o.now = time.Now()
	o.cluster.Dead = o.deadServers()
	o.members = mg.peers.Gossip.Members()
	o.zones = zonesOfNodes(o.members)
	o.connected = mg.host.ConnectedTo(term)
	o.cluster.Format = term.Format()
	return o
}

// serversOf returns the servers in conf, both in order and by ID.
func serversOf(conf raft.Configuration) (servers []planner.Server, roles map[wire.UUID]planner.Suffrage) {
	roles = make(map[wire.UUID]planner.Suffrage)
	for _, s := range conf.Servers {
		id, err := wire.ParseUUID(string(s.ID))
		if err != nil {
			continue
		}
		suffrage := planner.Nonvoter
		if s.Suffrage == raft.Voter {
			suffrage = planner.Voter
		}
		servers = append(servers, planner.Server{ID: id, Suffrage: suffrage})
		roles[id] = suffrage
	}
	return servers, roles
}

// deadServers returns the servers that are proven dead. A server that sent a leave notice only
// counts as dead once it has stopped responding, as in package rules.
func (o *observation) deadServers() map[wire.UUID]bool {
	dead := make(map[wire.UUID]bool)
	for id := range o.roles {
		dead[id] = o.mg.host.SaidGoodbye(id) && o.term.UnresponsiveFor(id, o.now) > leader.HeardWithin
	}
	for _, id := range o.state.Dead() {
		dead[id] = true
	}
	return dead
}

// inputsLocked combines the observation with the term's state to build the planner's input. The
// caller must hold o.ts.mu.
func (o *observation) inputsLocked() planner.Inputs {
	v := o.cluster
	v.ListPending = !o.ts.listKnown && !v.Witnessed // with a witness, there's no roll call
	v.HasShrunk = !o.ts.shrunkAt.IsZero()
	responses := make(map[wire.UUID]responsiveness, len(o.roles))
	for id := range o.roles {
		if id != v.Leader {
			responses[id] = o.ts.responsivenessLocked(o.term, id, o.now)
		}
	}
	v.Members = make([]planner.Candidate, 0, len(o.members))
	memory := make([]planner.Memory, 0, len(o.members))
	for _, m := range o.members {
		if m.Cluster == o.state.Cluster() {
			v.Members = append(v.Members, o.candidateLocked(m, responses[m.Server]))
			memory = append(memory, memoryOf(o.term, m))
		}
	}
	v.ExcludeTooSmall(memory)
	for _, s := range v.Config {
		if !hasCandidate(v.Members, s.ID) {
			v.Members = append(v.Members, o.unknownCandidateLocked(s.ID, responses[s.ID]))
		}
	}
	return v
}

// candidateLocked builds the planner's view of a member that gossip knows. The responsiveness is
// the zero value for a member that doesn't run Raft.
func (o *observation) candidateLocked(m gossip.Member, heard responsiveness) planner.Candidate {
	ts, durable, witnessed := o.ts, o.cluster.Durable, o.cluster.Witnessed
	role := o.roles[m.Server]
	backoff := o.now.Before(ts.backoff[m.Server].until)
	// Gossip reports a process as alive even if it can't accept connections. Treat such a process as
	// down once it has been unresponsive for a long time.
	alive := gossip.IsLive(m) && !(m.Exhausted && heard.longUnresponsive)
	// A standby that the leader can't reach is useless. It is added again once it responds.
	lost := heard.longUnresponsive && (!alive || role == planner.Nonvoter)
	if role != 0 && !durable {
		alive = !heard.unresponsive // gossip takes seconds to notice a failure or a recovery
	}
	// A candidate that didn't respond is skipped for a while, so that others get a chance.
	postponed := role == 0 && backoff
	// A server can only be added once it has verified that its witness is the cluster's, and the
	// leader is able to list the server in the witness record.
	cannotBeListed := witnessed && (m.Unverified || o.cluster.CannotAdd)
	// Until the cluster has added its witness, there's no record to verify, but the leader needs the
	// witness for the first grant. Don't give votes to processes that would block that grant if they
	// led, unless the leader is no better off. This is best effort, because the leader may add a
	// process before it learns of the failure. That is safe, because a leader that can't add the
	// witness grants nothing.
	blocksFirstGrant := !witnessed && o.state.InGracePeriod() && m.WitnessDown && !o.witnessFails
	awaitsWitness := m.Witness && role == 0 && (cannotBeListed || blocksFirstGrant)
	// An open connection isn't enough if the server was recently unresponsive, because a connection
	// to a machine that vanished stays open.
	livenessUnknown := role == 0 && (!o.connected[m.Instance] || ts.wasUnresponsive.within(m.Server, base.GossipDelay))
	fits := mayVoteIn(m, durable, witnessed)
	return planner.Candidate{
		Server: m.Server, Name: m.Name,
		Alive:            alive && !lost,
		MayVote:          fits && !postponed,
		AwaitsWitness:    fits && awaitsWitness,
		LacksWitness:     !fits && mayVoteIn(m, durable, false),
		Stopping:         ts.stopping.has(m.Instance) || m.Instance == o.mg.cfg.Instance && o.mg.stopping.Load(),
		Leaving:          m.Leaving || ts.isLeavingLocked(m),
		Overdue:          m.Overdue,
		Unresponsive:     heard.unresponsive && !durable,
		LeaveWaitExpired: heard.leaveWaitExpired && !durable,
		LivenessUnknown:  livenessUnknown,
		Lost:             lost,
		CaughtUp:         role != 0 && !backoff && keepsUp(o.term, m.Server, o.now),
		Unlisted:         ts.isUnlistedLocked(m.Server),
		Findable:         witnessed || ts.listed.has(m.Server),
		Format:           m.Format,
		Since:            m.Started,
		Zone:             uint32(o.zones.zoneOf(m)),
		PlatformNode:     uint32(m.Zone),
		Kernel:           uint32(m.Machine),
	}
}

// unknownCandidateLocked describes a server in the Raft configuration that gossip doesn't know.
func (o *observation) unknownCandidateLocked(server wire.UUID, heard responsiveness) planner.Candidate {
	_, leaving := o.ts.leaving[server]
	return planner.Candidate{
		Server:           server,
		Leaving:          leaving,
		Unresponsive:     heard.unresponsive && !o.cluster.Durable,
		LeaveWaitExpired: heard.leaveWaitExpired && !o.cluster.Durable,
		Lost:             heard.longUnresponsive,
		UnknownToGossip:  heard.unresponsive,
	}
}

// mayVoteIn reports whether a member's settings allow it to vote in a cluster with the given
// durability and witness settings.
func mayVoteIn(m gossip.Member, durable, witnessed bool) bool {
	lacksWitness := witnessed && !m.Witness
	return m.MayVote && m.Durable == durable && !lacksWitness
}

// keepsUp reports whether server responded to the leader recently and has nearly the entire log.
func keepsUp(term *leader.Term, server wire.UUID, now time.Time) bool {
	return term.UnresponsiveFor(server, now) <= term.Replica.ResponseTimeout(server) && term.CaughtUp(server)
}

// isLeavingLocked reports whether m is the instance that asked for removal. A later instance of the
// same server is not leaving. An instance that gossip didn't know at the time of the request can't
// be told from a later one, so it only counts as leaving once it gossips that itself.
func (ts *termState) isLeavingLocked(m gossip.Member) bool {
	instance, ok := ts.leaving[m.Server]
	return ok && instance == m.Instance
}

func hasCandidate(members []planner.Candidate, server wire.UUID) bool {
	for _, m := range members {
		if m.Server == server {
			return true
		}
	}
	return false
}
