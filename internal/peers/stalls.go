package peers

import (
	"context"
	"errors"
	"net"
	"os"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// A network with a misconfigured MTU passes the small packets that open a connection, but drops the
// large ones that follow. Gossip is the best place to detect this, because a process exchanges
// member lists no matter what state it is in.

// stallMemory is how long a stall is reported. It spans several exchanges of member lists.
const stallMemory = time.Minute

// DialGossip opens a gossip stream to whichever server is at addr, and records whether it stalls.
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

// StreamsStall reports whether a machine recently accepted a connection and then didn't respond. It
// ignores stalls before since, which may be zero.
func (ps *Peers) StreamsStall(since time.Time) bool {
	at := ps.stalledAt.Load()
	return at != nil && !at.Before(since) && time.Since(*at) < stallMemory
}

func (ps *Peers) noteIfStalled(err error) {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) {
		now := time.Now()
		ps.stalledAt.Store(&now)
	}
}

// watchedStream is a gossip stream that records a stall when a read times out. Watching the
// handshake isn't enough to detect an MTU problem, because without TLS the handshake fits in small
// packets.
type watchedStream struct {
	net.Conn
	peers *Peers
}

func (s watchedStream) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	s.peers.noteIfStalled(err)
	return n, err
}
