package node

import (
	"context"
	"fmt"
	"net"

	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/internal/transport/tls"
	"github.com/godistlock/distlock/internal/wire"
)

// An address can be reassigned to another server, cluster or service at any time. Every stream
// therefore starts with a handshake in which both sides identify themselves, and the receiver may
// reject it.

// dialing returns a function that opens a stream of the given kind to an address, regardless of
// which server is listening there.
func (n *Node) dialing(kind wire.Kind) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		conn, _, err := n.mux.Dial(ctx, addr, kind, wire.UUID{})
		return conn, err
	}
}

// dialingGossip returns a function that opens a gossip stream, and rejects the peer unless it
// belongs to this service. That check reads gossip's member list, but gossip already dials while it
// is starting. The returned function therefore blocks until the given channel is closed to signal
// that gossip has started.
func (n *Node) dialingGossip(started <-chan struct{}) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		select {
		case <-started:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		conn, responder, err := n.Peers.DialGossip(ctx, addr)
		if err != nil {
			return nil, err
		}
		if err := n.Formation.Recognizer.CheckGossipPartner(addr, responder); err != nil {
			conn.Close()
			return nil, err
		}
		return conn, nil
	}
}

// accepting returns a function that waits for the next incoming stream of the given kind.
func (n *Node) accepting(kind wire.Kind) func(context.Context) (net.Conn, error) {
	return func(ctx context.Context) (net.Conn, error) {
		select {
		case c, ok := <-n.mux.Accept(kind):
			if !ok {
				return nil, net.ErrClosed
			}
			return c, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// securing returns the function that the mux uses to secure a stream, or nil if there are no
// credentials.
func (n *Node) securing() mux.Secure {
	if n.Config.Credentials == nil {
		return nil
	}
	return func(raw net.Conn, server bool, step func(bool) (func(), error)) (_ mux.Secured, err error) {
		id := n.Identity.IDs()
		self := tls.Subject{Group: n.Config.Group, Name: n.Config.Name, Server: id.Server, Cluster: id.Cluster}
		var c *tls.Conn
		if server {
			c, err = n.Config.Credentials.Accept(raw, self, step)
		} else {
			c, err = n.Config.Credentials.Dial(raw, self)
		}
		if err != nil {
			n.Restart.NoteHandshakeFailure(server, err)
			return nil, err // returning c would wrap a nil pointer in a non-nil interface
		}
		return c, nil
	}
}

// hello returns the Hello that this process sends when it opens a stream.
func (n *Node) hello(kind wire.Kind, target wire.UUID) wire.Hello {
	heldFor := n.Formation.HeldLocks.HeldFor()
	id := n.Identity.IDs()
	cluster := id.Cluster
	if kind == wire.KindRaft {
		cluster = id.RaftCluster
	}
	return wire.Hello{
		Version: wire.ProtocolVersion, Kind: kind, Group: n.Config.Group, Cluster: cluster, Server: id.Server,
		Instance: n.Config.Instance, Name: n.Config.Name, Target: target, HeldFor: heldFor,
	}
}

// admit accepts or rejects an incoming stream.
//
// Invariant: a Raft stream comes from this cluster and is addressed to this server ID. Raft's own
// messages only identify their sender, so we check the target here. Otherwise a voter that lost its
// log, or another process at its address, could vote a second time, and an acknowledged grant could
// be lost (hazard 4).
//
// A process that has only been invited to a cluster accepts no Raft streams, because a server
// without a configuration votes for any candidate (hazard 28).
func (n *Node) admit(h wire.Hello) wire.Welcome {
	heldFor := n.Formation.HeldLocks.HeldFor()
	id := n.Identity.IDs()
	a := wire.Welcome{
		Version: wire.ProtocolVersion, Cluster: id.Cluster, Server: id.Server, Instance: n.Config.Instance, Name: n.Config.Name, HeldFor: heldFor,
	}
	refuse := func(why wire.Refusal, text string) wire.Welcome {
		a.Refusal, a.Text = why, text
		return a
	}
	isRaft, isCall := h.Kind == wire.KindRaft, h.Kind == wire.KindCall
	lacksIDs := h.Target.IsZero() || h.Cluster.IsZero()
	namesOtherCluster := !h.Cluster.IsZero() && h.Cluster != id.Cluster
	switch {
	case h.Version != wire.ProtocolVersion:
		return refuse(wire.RefusedVersion, "this process speaks another version of the protocol")
	case h.Group != n.Config.Group:
		return refuse(wire.RefusedGroup, fmt.Sprintf("%q has the Group %q and %q has %q", n.Config.Name, n.Config.Group, h.Name, h.Group))
	case isCall && h.Cluster != id.Cluster && n.Formation.EndedClusters.HasEnded(h.Cluster):
		return refuse(wire.RefusedClusterEnded, "that cluster has lost most of its voters and was forgotten")
	case !h.Target.IsZero() && h.Target != id.Server:
		return refuse(wire.RefusedTarget, "another server has this address now")
	case isRaft && id.RaftCluster.IsZero():
		return refuse(wire.RefusedMuted, "this process is not running Raft")
	case isRaft && (lacksIDs || h.Cluster != id.RaftCluster):
		return refuse(wire.RefusedCluster, "this process only accepts Raft streams from its own cluster")
	case isCall && id.Open && namesOtherCluster:
		return refuse(wire.RefusedCluster, "this process belongs to another cluster")
	}
	return a
}
