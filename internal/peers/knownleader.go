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
	Ready, Leads bool // Host.MayConnect and Host.IsLeader
}

// LeaderState returns the current LeaderState.
func (ps *Peers) LeaderState() (s LeaderState) {
	s.leader, s.term = ps.KnownLeader()
	s.Ready, s.Leads = ps.local.MayConnect(), ps.local.IsLeader()
	return s
}

// KnownLeader returns the leader and its term, or zeros. It consults the local Raft, and then takes
// the later term of gossip and the session's link. Gossip may name a dead leader for many seconds.
func (ps *Peers) KnownLeader() (wire.UUID, uint64) {
	if u, term := ps.local.RaftLeader(); !u.IsZero() {
		return u, term
	}
	cluster := ps.local.ClusterID()
	var leader wire.UUID
	var term uint64
	for _, m := range ps.local.Members() { // a deposed leader may still be listed as the leader
		if m.Leader && m.Cluster == cluster && gossip.IsLive(m) && m.Term >= term {
			leader, term = m.Server, m.Term
		}
	}
	if k := ps.linked.Load(); k != nil && !k.hasEnded() && (leader.IsZero() || k.term > term) {
		return k.server, k.term
	}
	return leader, term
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
	if u, _ := ps.local.RaftLeader(); !u.IsZero() {
		return u
	}
	if k := ps.linked.Load(); k != nil && !k.hasEnded() {
		return k.server
	}
	return wire.UUID{}
}

// AwaitSuccessor waits until this process knows a leader other than server, in a later term. A
// paused leader does not report that it was deposed. The result is false if ctx ends, the node
// stops, or the caller's channel (ended) closes first.
func (ps *Peers) AwaitSuccessor(ctx context.Context, server wire.UUID, term uint64, ended <-chan struct{}) bool {
	for {
		changed := ps.local.Changed()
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
