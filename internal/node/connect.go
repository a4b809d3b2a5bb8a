package node

import (
	"context"
	"errors"
	"time"

	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/wire"
)

// A session needs a link to the leader, but both the leader and the cluster can change while it
// connects. Session IDs repeat between clusters, so a session must never attach in the wrong one.

// sessionLink is a wire.Link that records which session this process has attached.
type sessionLink struct {
	wire.Link
	sink    wire.Sink
	node    *Node
	cluster wire.UUID // the leader's cluster
}

// errClusterLeft means that a link leads to a cluster that this process has given up.
var errClusterLeft = errors.New("this process has left the cluster of that leader")

// Create keeps the reason if the leader creates no sessions yet, so that this process can name it.
func (k *sessionLink) Create(ctx context.Context, c wire.CreateSession) (wire.SessionReply, error) {
	if err := k.awaitVerification(ctx); err != nil {
		return wire.SessionReply{}, err
	}
	reply, err := k.Link.Create(ctx, c)
	refusal := ""
	if reply.Code == wire.CodeNotOpen {
		refusal = reply.Text
		reply.Text = "the leader creates no sessions yet" // an error has both
	}
	k.node.Dashboard.SetRefusal(refusal)
	return reply, err
}

// awaitVerification blocks until the witness lets this process open a session, or until ctx or the
// link ends. The session then tries another link, as after a request without an answer.
func (k *sessionLink) awaitVerification(ctx context.Context) error {
	n := k.node
	for {
		changed := n.Changed()
		if n.Witness.MayOpenSession() {
			return nil
		}
		if reason := n.Witness.VerificationError(); reason != nil {
			n.Dashboard.SetRefusal(reason.Error())
		}
		select {
		case <-changed:
		case <-k.Done():
			return leader.ErrNotLeader
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Attach ends the session if this process has given up the link's cluster, whose leader may still
// run. In the next cluster the same number can be the session of another process.
func (k *sessionLink) Attach(id uint64) error {
	n := k.node
	n.setSession(id, k.sink)
	// The check follows setSession, because the bootstrap driver adds to EndedClusters before it ends
	// the session. So either the driver finds the session, or this check finds the ended cluster.
	if n.EndedClusters.Has(k.cluster) || k.cluster != n.Identity.ClusterID() {
		n.EndSession()
		return errClusterLeft
	}
	return k.Link.Attach(id)
}

// ConnectLeader finds the leader and opens a link for a session. It blocks until it succeeds or ctx
// ends.
func (n *Node) ConnectLeader(ctx context.Context, sink wire.Sink) (wire.Link, error) {
	n.Contact.SetLeaderLost(time.Now())
	for round := 0; ; round++ {
		was := n.Peers.LeaderState()
		cluster := n.Identity.ClusterID()
		if k := n.tryLink(ctx, was, sink); k != nil {
			n.Contact.SetLeaderLost(time.Time{})
			n.Peers.NoteConnected()
			n.Notify()
			n.Go(func() { n.Grace.Follow(cluster, k.Done()) }) // ends with the link
			return &sessionLink{Link: k, sink: sink, node: n, cluster: cluster}, nil
		}
		if err := n.Peers.WaitRetry(ctx, was, peers.RetryPause(round)); err != nil {
			return nil, err
		}
	}
}

// tryLink connects to the leader. It returns nil if this process may not have a session yet, if its
// own leadership term has just begun or ended, or if ctx ends.
func (n *Node) tryLink(ctx context.Context, now peers.LeaderState, sink wire.Sink) wire.Link {
	if !now.Ready {
		return nil
	}
	if term := n.term.Load(); now.Leads && term != nil {
		if n.checkSeenFence(ctx, term, n.Peers.Fences.Latest(), n.Config.Name) == nil {
			if k, ok := leader.NewLocalLink(term, sink, n.Peers.Fences.Add); ok {
				return k
			}
		}
		return nil
	}
	return n.Peers.Connect(ctx, sink, n.mayJoin)
}

// mayJoin reports whether this process may use the leader's cluster. It stops the node if its own
// cluster stores data in another way.
func (n *Node) mayJoin(reply wire.LeaderReply) bool {
	// A server may found the next cluster between the handshake and its reply. There the number of
	// this process's session belongs to another process.
	if reply.Cluster != n.Identity.ClusterID() {
		return false
	}
	err := n.Durability.Check(reply.Cluster, reply.Durable, n.Peers.EverConnected())
	if err != nil {
		n.Fail(err)
	}
	return err == nil
}

// attachedSession is a session of this process, and where to report its end.
type attachedSession struct {
	id   uint64
	sink wire.Sink
}

// setSession records this process's session, and the sink that EndSession notifies.
func (n *Node) setSession(id uint64, sink wire.Sink) {
	n.session.Store(&attachedSession{id: id, sink: sink})
}

// HasSession reports whether this process has had a session in its current cluster.
func (n *Node) HasSession() bool { return n.session.Load() != nil }

// EndSession ends this process's session, as if the leader had reported it as unknown. The Done
// channel of every lock is closed when EndSession returns.
func (n *Node) EndSession() {
	if s := n.session.Swap(nil); s != nil {
		wire.ReportEnded(s.sink, s.id)
	}
}
