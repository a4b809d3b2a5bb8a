package replica

import (
	"io"
	"net"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/hashicorp/raft"
)

// Bug (hazard 41): raft.NetworkTransport keeps a single pool of streams, and never health-checks or
// closes them.
//
// Workaround: give each server its own pool, which lets us fix three problems:
//
//   - A vote request can fail on a stream that died while idle, wasting an election round. We retry
//     the request on a new stream.
//   - Streams to a removed server stay open forever. We close them the next time we create a pool
//     for another server.
//   - Sending a snapshot to a machine that has vanished blocks for 8 s per MiB, even if the server
//     has restarted elsewhere. When we open a stream to the restarted process, we close all streams
//     to the old one.

// pools is Raft's network transport with a separate pool of streams for each server.
type pools struct {
	*raft.NetworkTransport // accepts incoming streams
	cfg                    Config
	isServer               func(raft.ServerID) bool // reports whether a server is in the configuration

	mu sync.Mutex // guards the map below
	to map[raft.ServerID]*raft.NetworkTransport
}

func newPools(cfg Config, isServer func(raft.ServerID) bool) *pools {
	return &pools{
		NetworkTransport: raft.NewNetworkTransportWithConfig(transportConfig(cfg, cfg.Streams)),
		cfg:              cfg, isServer: isServer, to: map[raft.ServerID]*raft.NetworkTransport{},
	}
}

// pool returns the transport used for RPCs to id.
func (p *pools) pool(id raft.ServerID) *raft.NetworkTransport {
	t, known := p.findOrAdd(id)
	if !known {
		p.closePools(func(other raft.ServerID) bool { return other != id && !p.isServer(other) })
	}
	return t
}

func (p *pools) findOrAdd(id raft.ServerID) (t *raft.NetworkTransport, known bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t, known = p.to[id]
	switch {
	case known:
	case p.IsShutdown():
		// Don't create a pool during shutdown, because nobody would close it. Use the main transport
		// instead, which is already shut down and so won't keep any streams open.
		t = p.NetworkTransport
	default:
		t = raft.NewNetworkTransportWithConfig(transportConfig(p.cfg, newDialer(p.cfg.Streams)))
		p.to[id] = t
	}
	return t, known
}

func (p *pools) closePools(unwanted func(raft.ServerID) bool) {
	for _, t := range takeOut(&p.mu, p.to, func(id raft.ServerID, _ *raft.NetworkTransport) bool { return unwanted(id) }) {
		_ = t.Close() // never fails
	}
}

// takeOut locks mu, removes the map entries that match the predicate, and returns them in a new
// map. The caller can then close them without holding mu.
func takeOut[K comparable, V any](mu *sync.Mutex, all map[K]V, unwanted func(K, V) bool) map[K]V {
	mu.Lock()
	defer mu.Unlock()
	taken := map[K]V{}
	for key, value := range all {
		if unwanted(key, value) {
			taken[key] = value
			delete(all, key)
		}
	}
	return taken
}

func (p *pools) Close() error {
	defer p.closePools(func(raft.ServerID) bool { return true })
	return p.NetworkTransport.Close()
}

func (p *pools) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	// Retry a failed heartbeat on a new stream, because only a fresh dial reveals whether the server's
	// process has exited.
	if isHeartbeat(req) {
		return p.urgentCall(id, func(t *raft.NetworkTransport) error { return t.AppendEntries(id, addr, req, resp) })
	}
	return p.pool(id).AppendEntries(id, addr, req, resp)
}

func (p *pools) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	return p.pool(id).InstallSnapshot(id, addr, req, resp, data)
}

func (p *pools) RequestPreVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return p.urgentCall(id, func(t *raft.NetworkTransport) error { return t.RequestPreVote(id, addr, req, resp) })
}

func (p *pools) RequestVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return p.urgentCall(id, func(t *raft.NetworkTransport) error { return t.RequestVote(id, addr, req, resp) })
}

func (p *pools) TimeoutNow(id raft.ServerID, addr raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return p.urgentCall(id, func(t *raft.NetworkTransport) error { return t.TimeoutNow(id, addr, req, resp) })
}

// urgentCall makes an RPC, and retries it once on a new stream if it fails quickly. A call that
// takes SuspectAfter or longer to fail isn't retried, because by then the next heartbeat or vote
// request is due anyway.
func (p *pools) urgentCall(id raft.ServerID, call func(*raft.NetworkTransport) error) error {
	t := p.pool(id)
	began := time.Now()
	if err := call(t); err == nil || time.Since(began) >= SuspectAfter {
		return err
	}
	t.CloseStreams() // closes only idle streams
	return call(t)
}

// dialer is the raft.StreamLayer for the pool of streams to one server. It only dials, and never
// accepts a stream.
type dialer struct {
	*Streams
	closed chan struct{}

	mu sync.Mutex // guards the map below
	// open maps each open stream to the instance ID of its peer, which identifies one run of the
	// peer's process.
	open map[net.Conn]wire.UUID
}

func newDialer(s *Streams) *dialer {
	return &dialer{Streams: s, closed: make(chan struct{}), open: map[net.Conn]wire.UUID{}}
}

func (d *dialer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, instance, err := d.dial(address, timeout)
	if err != nil {
		return nil, err
	}
	d.closeStreams(func(other wire.UUID) bool { return other != instance })
	d.mu.Lock()
	defer d.mu.Unlock()
	d.open[conn] = instance
	return dialedConn{conn, d}, nil
}

func (d *dialer) closeStreams(unwanted func(instance wire.UUID) bool) {
	for conn := range takeOut(&d.mu, d.open, func(_ net.Conn, instance wire.UUID) bool { return unwanted(instance) }) {
		conn.Close()
	}
}

func (d *dialer) Accept() (net.Conn, error) {
	<-d.closed
	return nil, errStreamsClosed
}

// Close unblocks Accept and closes all streams that the dialer opened. The pool's transport calls
// Close only once.
func (d *dialer) Close() error {
	close(d.closed)
	d.closeStreams(func(wire.UUID) bool { return true })
	return nil
}

type dialedConn struct {
	net.Conn
	dialer *dialer
}

func (c dialedConn) Close() error {
	c.dialer.mu.Lock()
	delete(c.dialer.open, c.Conn)
	c.dialer.mu.Unlock()
	return c.Conn.Close()
}
