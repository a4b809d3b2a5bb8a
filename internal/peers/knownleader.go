package peers

import (
	"context"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/wire"
)

// LeaderState is a snapshot of what this process knows when it searches for the leader. Callers
// compare two snapshots to detect a change.
type LeaderState struct {
	leader wire.UUID
	term   uint64
	// Ready is true if this process may have a session. Leads is true if this process is the leader
	// and is ready to serve.
	Ready, Leads bool
}

// LeaderState returns the current LeaderState.
func (ps *Peers) LeaderState() (s LeaderState) {
	f := ps.host.LeaderFacts()
	s.leader, s.term = ps.knownLeader(f)
	s.Ready = f.MayConnect
	s.Leads = f.Leads
	return s
}

// KnownLeader returns the leader and its term, or zeros. It prefers the local Raft's view. Failing
// that, it uses gossip or the session's link, whichever has the later term. Gossip may keep
// reporting a dead leader for many seconds.
func (ps *Peers) KnownLeader() (wire.UUID, uint64) { return ps.knownLeader(ps.host.LeaderFacts()) }

func (ps *Peers) knownLeader(f LeaderFacts) (wire.UUID, uint64) {
	if !f.RaftLeader.IsZero() {
		return f.RaftLeader, f.RaftTerm
	}
	cluster := ps.host.ClusterID()
	var leader wire.UUID
	var term uint64
	// A deposed leader may still claim to be the leader, so pick the claim with the latest term.
	for _, m := range ps.Gossip.Members() {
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

// openLink returns the session's link to a remote leader, or nil if there is none or it is closed.
func (ps *Peers) openLink() *RemoteLink {
	if k := ps.linked.Load(); k != nil && !k.hasEnded() {
		return k
	}
	return nil
}

// Leader returns the leader's name, or "" if this process doesn't know of one.
func (ps *Peers) Leader() string {
	leader, _ := ps.KnownLeader()
	if leader.IsZero() {
		return ""
	}
	return ps.NameOf(leader)
}

// LeaderHint is like KnownLeader, but returns the leader's address instead of its term.
func (ps *Peers) LeaderHint() (wire.UUID, string) {
	leader, _ := ps.KnownLeader()
	if leader.IsZero() {
		return leader, ""
	}
	addr, _ := ps.AddrOf(leader)
	return leader, addr
}

// ConnectedLeader returns the leader that the local Raft follows or that the session is connected
// to, or zero. It ignores gossip, which may report a leader for seconds after it died.
func (ps *Peers) ConnectedLeader() wire.UUID {
	if u := ps.host.LeaderFacts().RaftLeader; !u.IsZero() {
		return u
	}
	if k := ps.openLink(); k != nil {
		return k.server
	}
	return wire.UUID{}
}

// AwaitSuccessor waits until this process learns that a different server than the given one leads a
// later term. Callers need this because a paused leader can't tell them that it was deposed. It
// returns false if ctx is done, the node stops, or the ended channel is closed first.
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
