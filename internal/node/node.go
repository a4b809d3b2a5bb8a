package node

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/godistlock/distlock/internal/bootstrap"
	"github.com/godistlock/distlock/internal/client"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/grace"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/metrics"
	"github.com/godistlock/distlock/internal/overview"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/recovery"
	"github.com/godistlock/distlock/internal/state"
	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/internal/transport/rpc"
	"github.com/godistlock/distlock/internal/wire"
)

// Node is one process's part in a cluster. It is safe for concurrent use.
type Node struct {
	local      *state.Local
	peers      *peers.Peers
	grace      *grace.Guard
	prober     *recovery.Prober
	client     *client.Client
	membership *membership.Manager
	driver     *bootstrap.Driver
	overview   *overview.Service

	shortage shortage // used only by leadershipLoop

	delayed atomic.Int64 // calls that wait in awaitNextLeader

	commits       metrics.Timer // of all leadership terms of this process
	leaderChanges atomic.Uint64
	lastLeader    wire.UUID // used only by leadershipLoop

	mu     sync.Mutex // guards the fields below
	conns  map[*peerConn]*rpc.Conn
	closed bool
}

// Start opens the node: it listens, gossips and begins to look for its cluster.
func Start(cfg state.Config) (*Node, error) {
	n := compose(cfg)
	var err error
	if n.driver, err = bootstrap.NewDriver(n.local, n.peers, n.grace, n.prober, n.client, n.membership, n.closeWarnings); err != nil {
		return nil, errors.Join(err, n.local.Stop())
	}
	n.overview = overview.New(overview.Sources{
		Local: n.local, Peers: n.peers, Prober: n.prober, Client: n.client, Membership: n.membership, Driver: n.driver, Rejected: n.RejectedPeers,
	})
	n.local.OnNotice = n.overview.NoteResult
	n.local.Mux = mux.New(mux.Config{Listener: cfg.Listener, Dial: peers.TrackConnects(cfg.Dial), Self: n.hello, Admit: n.admit, OnHello: n.grace.NoteHello, Secure: n.securing(), Logger: cfg.Logger})
	gc := gossip.Config{
		Self: n.local.Meta(), Stored: n.local.ServerID(), Group: cfg.Group, Packets: cfg.Packets, Logger: cfg.Logger,
		Seeds: n.peers.SeedLookup(), Remembered: n.peers.Remembered, Resolver: cfg.Resolver, Overloaded: n.peers.Lag.InBurst,
		Dial: n.dialing(wire.KindGossip), Accept: n.accepting(wire.KindGossip), Rejected: n.local.Mux.NoteRejectedGossip,
		PacketStreams: gossip.PacketStreams{Local: cfg.Listener.Addr(), Dial: n.dialing(wire.KindPacket), Accept: n.accepting(wire.KindPacket)},
	}
	if cfg.Credentials != nil {
		gc.Keys = cfg.Credentials.GossipKeys()
	}
	if n.local.Gossip, err = gossip.Start(gc); err != nil {
		return nil, errors.Join(err, n.local.Stop(), n.local.Mux.Close())
	}
	n.peers.Gossip = n.local.Gossip
	n.local.Go(n.acceptCalls) // all four end with Local.Ctx
	n.local.Go(n.driver.Run)
	n.local.Go(n.leadershipLoop)
	n.local.Go(n.overview.Run)
	return n, nil
}

// compose creates the parts of a node. It starts nothing.
func compose(cfg state.Config) *Node {
	local := state.New(cfg)
	n := &Node{local: local, conns: make(map[*peerConn]*rpc.Conn)}
	n.peers = peers.New(local.Ctx, local, peers.Config{
		Addr: cfg.Addr, SelfAddr: cfg.SelfAddr, SessionTTL: local.Config.SessionTTL, Seeds: cfg.Seeds, Logger: cfg.Logger,
	})
	n.grace = grace.NewGuard(local, n.peers, n.connectedTo)
	n.prober = recovery.NewProber(local, n.peers, n.grace)
	n.client = client.New(local, n.peers, n.grace)
	n.membership = membership.NewManager(local, n.peers, n.prober, n.client)
	return n
}

// connectedTo returns the instances that have a connection to term.
func (n *Node) connectedTo(term *leader.Term) map[wire.UUID]bool {
	n.mu.Lock()
	conns := slices.Collect(maps.Keys(n.conns))
	n.mu.Unlock()
	instances := make(map[wire.UUID]bool, len(conns))
	for _, p := range conns {
		if p.Term() == term {
			instances[p.hello.Instance] = true
		}
	}
	return instances
}

// acceptCalls serves the connections of other processes.
func (n *Node) acceptCalls() {
	calls := n.local.Mux.Accept(wire.KindCall)
	for {
		select {
		case <-n.local.Ctx.Done():
			return
		case c, ok := <-calls:
			if !ok {
				return
			}
			n.servePeer(c)
		}
	}
}

func (n *Node) servePeer(c *mux.Conn) {
	p := &peerConn{node: n, hello: c.Hello()}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		c.Close()
		return
	}
	n.conns[p] = rpc.New(c, p, rpc.Options{})
}

// forgetPeer removes a closed connection.
func (n *Node) forgetPeer(p *peerConn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.conns, p)
}

// Close stops the node without leaving the cluster, as a crash would. It waits for the goroutines.
func (n *Node) Close() error {
	n.mu.Lock()
	if n.closed {
		n.mu.Unlock()
		return nil
	}
	n.closed = true
	conns := make([]*rpc.Conn, 0, len(n.conns))
	for _, c := range n.conns {
		conns = append(conns, c)
	}
	n.mu.Unlock()
	err := n.local.Stop() // leadershipLoop ends the term, and the driver starts no more replicas
	for _, c := range conns {
		c.Close()
	}
	if rep := n.local.Replica.Load(); rep != nil {
		err = errors.Join(err, rep.Shutdown())
		n.local.Replica.Store(nil)
	}
	return errors.Join(err, n.local.Gossip.Close(), n.local.Mux.Close())
}
