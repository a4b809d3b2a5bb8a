package node

import (
	"context"
	"time"

	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/overview"
	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/state"
	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// Types of the parts that appear in the API of Node.
type (
	// Config holds the settings and the open sockets of a Node.
	Config = state.Config
	// Hooks lets tests inject faults.
	Hooks = replica.Hooks
	// Member is one process of the cluster.
	Member = membership.Member
	// Answer is the result of a Query.
	Answer = leader.Answer
)

// ConnectLeader blocks until the session has a link to the leader, or until ctx ends.
func (n *Node) ConnectLeader(ctx context.Context, sink wire.Sink) (wire.Link, error) {
	return n.client.ConnectLeader(ctx, sink)
}

// Resumed returns a channel that is closed when the node has opened its stored log, or has found
// none. If the log is damaged, the node fails and the channel stays open.
func (n *Node) Resumed() <-chan struct{} { return n.driver.Resumed() }

// Query makes a linearizable read. It retries until ctx ends.
func (n *Node) Query(ctx context.Context, q wire.Query) (leader.Answer, error) {
	return n.client.Query(ctx, q)
}

// Locks lists the keys in use that begin with prefix. It retries until ctx ends.
func (n *Node) Locks(ctx context.Context, prefix string) ([]raftfsm.LockInfo, error) {
	return n.client.Locks(ctx, prefix)
}

// Holders returns the grants of key, the oldest first. It retries until ctx ends.
func (n *Node) Holders(ctx context.Context, key string) ([]raftfsm.GrantInfo, error) {
	return n.client.Holders(ctx, key, false)
}

// Grants is like Holders, for all keys that begin with prefix.
func (n *Node) Grants(ctx context.Context, prefix string) ([]raftfsm.GrantInfo, error) {
	return n.client.Holders(ctx, prefix, true)
}

// Watch delivers the events of the keys that begin with prefix, until ctx ends.
func (n *Node) Watch(ctx context.Context, prefix string) (<-chan wire.Event, error) {
	return n.client.Watch(ctx, prefix)
}

// Leave blocks until the leader allows this process to go, or until ctx ends.
func (n *Node) Leave(ctx context.Context) error { return n.membership.Leave(ctx) }

// RoleStable returns an error while the role of this process is about to change.
func (n *Node) RoleStable(ctx context.Context) error { return n.membership.RoleStable(ctx) }

// Members returns the processes of this cluster, sorted by name.
func (n *Node) Members() []membership.Member { return n.membership.Members() }

// Reform replaces a cluster without a majority. The operator names the stopped members.
func (n *Node) Reform(ctx context.Context, stopped []string) error {
	return n.overview.Reform(ctx, stopped)
}

// Overview describes the cluster for the dashboard. See overview.Service.Overview.
func (n *Node) Overview(ctx context.Context) diagnose.Overview { return n.overview.Overview(ctx) }

// Keys returns one page of the keys in use. See overview.Service.Keys.
func (n *Node) Keys(ctx context.Context, q diagnose.KeyQuery) (diagnose.KeyPage, error) {
	return n.overview.Keys(ctx, q)
}

// Force revokes the grant of key with this fence. See overview.Service.Force.
func (n *Node) Force(ctx context.Context, sessions overview.Revoker, operator, key string, fence uint64) error {
	return n.overview.Force(ctx, sessions, operator, key, fence)
}

// ConfirmGone reforms the cluster for an operator. See overview.Service.ConfirmGone.
func (n *Node) ConfirmGone(ctx context.Context, operator string, gone []string) error {
	return n.overview.ConfirmGone(ctx, operator, gone)
}

// WarnWhileLeaving tells new clusters about the locks of this process until released is called.
func (n *Node) WarnWhileLeaving() (released func()) { return n.grace.WarnWhileLeaving() }

// GracePeriod returns why the cluster grants no locks yet, or "".
func (n *Node) GracePeriod() string { return n.grace.GracePeriod() }

// Waiting returns why this process cannot take locks, or "".
func (n *Node) Waiting() string { return n.prober.Waiting() }

// Leader returns the name of the leader, or "".
func (n *Node) Leader() string { return n.peers.Leader() }

// Relayed returns how many connections this process relays.
func (n *Node) Relayed() int { return n.peers.Relayed() }

// Open reports whether the cluster is known to have opened.
func (n *Node) Open() bool { return n.local.Open() }

// RunsRaft reports whether this process has a Raft replica.
func (n *Node) RunsRaft() bool { return n.local.RunsRaft() }

// Changed returns a channel that is closed at the next change of leader or role.
func (n *Node) Changed() <-chan struct{} { return n.local.Changed() }

// SetClusterTTL records the SessionTTL from an answer of the leader.
func (n *Node) SetClusterTTL(ttl time.Duration) { n.local.SetClusterTTL(ttl) }

// RejectedPeers lists the processes that this one has rejected, or that have rejected it, on a
// stream or in gossip.
func (n *Node) RejectedPeers() []mux.RejectedPeer { return n.local.Mux.RejectedPeers() }

// Fail stops the member for a reason that was found outside this package.
func (n *Node) Fail(err error) { n.local.Fail(err) }

// GiveUp closes the node of a process that has failed or never had a session. If other processes
// may count it as a member, it says goodbye first: they need that proof if they later lose their
// majority. The Done channels of all locks must already be closed.
func (n *Node) GiveUp() error {
	if n.local.RunsRaft() || n.local.Open() {
		n.prober.SayGoodbye()
	}
	return n.Close()
}

// Durable reports whether the voters of this process's cluster have DataDirs, as far as its log
// says.
func (n *Node) Durable() bool {
	fsm := n.local.FSM.Load()
	return fsm != nil && fsm.View().Durable()
}

// Cluster returns the ID of this process's cluster, or zero, and whether the cluster is known to
// have opened.
func (n *Node) Cluster() (wire.UUID, bool) {
	id := n.local.Identity()
	return id.Cluster, id.Open
}

// Server returns this process's Raft server ID.
func (n *Node) Server() wire.UUID { return n.local.ServerID() }

// Seen returns the names of the live processes, including this one, and the addresses that did not
// answer.
func (n *Node) Seen() (seen, missing []string) {
	missing = n.local.Gossip.KnownUnanswered() // read first, as in recovery.Prober.Survey
	for _, m := range n.local.Members() {
		if gossip.IsLive(m) {
			seen = append(seen, m.Name)
		}
	}
	return seen, missing
}

// Conflicts returns the processes that belong to another open cluster of this group.
func (n *Node) Conflicts() []membership.Member {
	var out []membership.Member
	for _, m := range n.local.Gossip.Conflicts() {
		out = append(out, membership.Member{Member: m})
	}
	return out
}

// Term returns the local Raft term, or 0 if this process runs no Raft.
func (n *Node) Term() uint64 {
	if rep := n.local.Replica.Load(); rep != nil {
		return rep.Raft.CurrentTerm()
	}
	return 0
}
