package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/hashicorp/raft"
)

// Streams implements raft.StreamLayer. A ServerAddress is a server's UUID, which Streams resolves
// to a network address. Each stream names its target UUID, so a process that reuses an address can
// never be mistaken for its predecessor.
type Streams struct {
	Network
	server wire.UUID
	done   chan struct{} // closed by Close
	once   sync.Once

	// dials is the parent context of every dial. Replica.Shutdown cancels it, because Raft waits for
	// its dials during shutdown, and may even start new ones to an unreachable machine.
	dials       context.Context
	cancelDials context.CancelFunc
}

// Network connects a replica to the other servers.
type Network struct {
	Incoming <-chan *mux.Conn // the streams that other servers open
	CloseAll func()           // closes all open streams of this replica

	Dial    func(ctx context.Context, addr string, kind wire.Kind, target wire.UUID) (net.Conn, wire.Welcome, error)
	Resolve func(wire.UUID) (string, bool) // returns the address of a server
	// Changed returns a channel that is closed when a server's address may have changed.
	Changed func() <-chan struct{}
	Lag     *base.Lag // scheduling lag, which extends timeouts; may be nil
	Spawner *base.Spawner
}

var _ raft.StreamLayer = (*Streams)(nil)

var errStreamsClosed = errors.New("raft streams are closed")

// NewStreams returns the Raft stream layer for the local server, which has the given ID.
func NewStreams(server wire.UUID, network Network) *Streams {
	s := &Streams{Network: network, server: server, done: make(chan struct{})}
	s.dials, s.cancelDials = context.WithCancel(context.Background())
	return s
}

// Dial opens a stream to a server. address is the server's UUID.
func (s *Streams) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, _, err := s.dial(address, timeout)
	return conn, err
}

// dial is like Dial, but also returns the peer's instance ID, which identifies one run of its
// process.
func (s *Streams) dial(address raft.ServerAddress, timeout time.Duration) (conn net.Conn, instance wire.UUID, err error) {
	target, err := wire.ParseUUID(string(address))
	if err != nil {
		return nil, instance, fmt.Errorf("raft address: %w", err)
	}
	ctx, cancel := context.WithTimeout(s.dials, timeout+s.Lag.Extension(2*callHops))
	defer cancel()
	conn, err = s.dialLatest(ctx, target, func(ctx context.Context, addr string) (net.Conn, error) {
		conn, w, err := s.Network.Dial(ctx, addr, wire.KindRaft, target)
		if err != nil {
			return nil, err
		}
		instance = w.Instance
		return raftConn{checkResponses(conn), s.Lag, s.Spawner}, nil
	})
	return conn, instance, err
}

// dialLatest dials target, and redials if its address changes during the attempt. The old address
// may never respond, which would keep a restarted server out of the quorum until the dial timed
// out.
func (s *Streams) dialLatest(ctx context.Context, target wire.UUID, dial func(context.Context, string) (net.Conn, error)) (net.Conn, error) {
	for {
		changed := s.Changed()
		addr, ok := s.Resolve(target)
		if !ok {
			return nil, fmt.Errorf("no known address for server %s", target)
		}
		attempt, stop := context.WithCancel(ctx)
		moved := make(chan bool, 1)
		s.Spawner.Go(func() { // exits when this dial attempt ends
			defer stop()
			defer close(moved)
			moved <- s.awaitMove(attempt, changed, target, addr)
		})
		conn, err := dial(attempt, addr)
		stop()
		if elsewhere := <-moved; err == nil || !elsewhere {
			return conn, err
		}
	}
}

// awaitMove waits until target's address differs from addr. It returns false if ctx is done first.
func (s *Streams) awaitMove(ctx context.Context, changed <-chan struct{}, target wire.UUID, addr string) bool {
	for {
		select {
		case <-ctx.Done():
			return false
		case <-changed:
		}
		changed = s.Changed()
		if latest, ok := s.Resolve(target); ok && latest != addr {
			return true
		}
	}
}

// Accept waits for the next stream that named this server as its target (the mux refuses the
// others).
func (s *Streams) Accept() (net.Conn, error) {
	select {
	case c, ok := <-s.Incoming:
		if !ok {
			return nil, errStreamsClosed
		}
		return raftConn{checkRequests(c), s.Lag, s.Spawner}, nil
	case <-s.done:
		return nil, errStreamsClosed
	}
}

// Close unblocks Accept and closes all Raft streams, since Raft's transport leaves accepted streams
// open.
func (s *Streams) Close() error {
	s.once.Do(func() {
		close(s.done)
		s.CloseAll()
	})
	return nil
}

// raftConn is a Raft stream that returns io.EOF after a local close, so that Raft doesn't log an
// error.
//
// It also extends Raft's deadlines to allow for scheduling lag. The extension covers twice as many
// scheduling delays as one RPC involves, because on a busy process, setting up a new stream waits
// for a CPU more often than the RPC itself does.
type raftConn struct {
	net.Conn
	lag     *base.Lag
	spawner *base.Spawner
}

func (c raftConn) SetDeadline(t time.Time) error {
	return c.Conn.SetDeadline(t.Add(c.lag.Extension(2 * callHops)))
}

func (c raftConn) Write(p []byte) (_ int, err error) {
	defer c.spawner.Catch(&err) // Raft's goroutines don't recover from panics
	return c.Conn.Write(p)
}

func (c raftConn) Read(p []byte) (n int, err error) {
	defer c.spawner.Catch(&err) // Raft's goroutines don't recover from panics
	n, err = c.Conn.Read(p)
	if errors.Is(err, net.ErrClosed) || errors.Is(err, mux.ErrMuted) {
		err = io.EOF
	}
	return n, err
}

type uuidAddr string

func (uuidAddr) Network() string { return "distlock" }

func (a uuidAddr) String() string { return string(a) }

// Addr returns the server's UUID.
func (s *Streams) Addr() net.Addr { return uuidAddr(s.server.String()) }
