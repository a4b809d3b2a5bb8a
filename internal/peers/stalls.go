package peers

import (
	"context"
	"errors"
	"net"
	"os"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// A network with a wrong MTU passes the small packets that open a connection, and drops the large
// ones that follow. Gossip shows that best, because a process exchanges members in every state.

// DialGossip opens a stream for gossip to any server at addr, and notes if it stalls.
func (ps *Peers) DialGossip(ctx context.Context, addr string) (net.Conn, wire.Welcome, error) {
	a := &attempt{}
	conn, w, err := ps.Dial(withAttempt(ctx, a), addr, wire.KindGossip, wire.UUID{})
	if err == nil {
		return watchedStream{conn, ps}, w, nil
	}
	if a.accepted.Load() {
		ps.noteIfStalled(err)
	}
	return nil, w, err
}

// StreamsStall reports whether a machine has lately accepted a connection, and then not answered.
func (ps *Peers) StreamsStall() bool {
	at := ps.stalledAt.Load()
	return at != nil && time.Since(*at) < base.ReminderInterval
}

func (ps *Peers) noteIfStalled(err error) {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) {
		now := time.Now()
		ps.stalledAt.Store(&now)
	}
}

// watchedStream notes a read that times out. Without TLS, the handshake fits into small packets.
type watchedStream struct {
	net.Conn
	peers *Peers
}

func (s watchedStream) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	s.peers.noteIfStalled(err)
	return n, err
}
