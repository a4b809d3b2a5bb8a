package peers

import (
	"context"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/wire"
)

// LeaderState holds the facts on which a search for the leader depends.
type LeaderState struct {
	leader       wire.UUID
	term         uint64
	Ready, Leads bool // MayConnect and Leads of LeaderFacts
}

// LeaderState returns the current LeaderState.
func (ps *Peers) LeaderState() (s LeaderState) {
	f := ps.host.LeaderFacts()
	s.leader, s.term = ps.knownLeader(f)
	s.Ready = f.MayConnect
	s.Leads = f.Leads
	return s
}

// KnownLeader returns the leader and its term, or zeros. It consults the local Raft, and then takes
// the later term of gossip and the session's link. Gossip may name a dead leader for many seconds.
func (ps *Peers) KnownLeader() (wire.UUID, uint64) { return ps.knownLeader(ps.host.LeaderFacts()) }

func (ps *Peers) knownLeader(f LeaderFacts) (wire.UUID, uint64) {
	if !f.RaftLeader.IsZero() {
		return f.RaftLeader, f.RaftTerm
	}
	cluster := ps.host.ClusterID()
	var leader wire.UUID
	var term uint64
	for _, m := range ps.Gossip.Members() { // a deposed leader may still be listed as the leader
		saysItLeads := m.Leader && m.Cluster == cluster && gossip.IsLive(m)
		if saysItLeads && m.Term >= term {
			leader, term = m.Server, m.Term
		}
	}
	if k := ps.openLink(); k != nil && (leader.IsZero() || k.term > term) {
		return k.server, k.term
	}
	return leader, term
}

// openLink returns the session's link to a remote leader, or nil if there is none or it has ended.
func (ps *Peers) openLink() *RemoteLink {
	if k := ps.linked.Load(); k != nil && !k.hasEnded() {
		return k
	}
	return nil
}

// Leader returns the name of the leader, or "" if this process knows none.
func (ps *Peers) Leader() string {
	leader, _ := ps.KnownLeader()
	if leader.IsZero() {
		return ""
	}
	return ps.NameOf(leader)
}

// LeaderHint is KnownLeader with the leader's address.
func (ps *Peers) LeaderHint() (wire.UUID, string) {
	leader, _ := ps.KnownLeader()
	if leader.IsZero() {
		return leader, ""
	}
	addr, _ := ps.AddrOf(leader)
	return leader, addr
}

// ConnectedLeader returns the leader that Raft follows here, or that the session is connected to;
// zero if there is none. Gossip may name a leader for seconds after its death.
func (ps *Peers) ConnectedLeader() wire.UUID {
	if u := ps.host.LeaderFacts().RaftLeader; !u.IsZero() {
		return u
	}
	if k := ps.openLink(); k != nil {
		return k.server
	}
	return wire.UUID{}
}

// AwaitSuccessor waits until this process knows a leader other than server, in a later term. A
// paused leader does not report that it was deposed. The result is false if ctx ends, the node
// stops, or the caller's channel (ended) closes first.
func (ps *Peers) AwaitSuccessor(ctx context.Context, server wire.UUID, term uint64, ended <-chan struct{}) bool {
	for {
		changed := ps.host.Changed()
		if leader, now := ps.KnownLeader(); !leader.IsZero() && leader != server && now > term {
			return true
		}
		select {
		case <-ended:
			return false
		case <-ctx.Done():
			return false
		case <-ps.ctx.Done():
			return false
		case <-changed:
		}
	}
}
