package cluster_test

import (
	"bytes"
	"context"
	"net"
	"sync"

	"github.com/godistlock/distlock/internal/transport/mux"
	"github.com/godistlock/distlock/internal/wire"
)

// These constants bound the memory of a recorder.
const (
	keptStreams = 256     // per kind; the oldest are dropped
	keptBytes   = 8 << 10 // from the start of each stream
	keptPackets = 512
)

// capture holds one packet, or the bytes that a member sent on a stream that it opened.
type capture struct {
	to    string
	bytes []byte
}

// kind returns the stream's kind, or 0 if it is not visible.
func (s capture) kind() wire.Kind { return mux.KindOf(s.bytes) }

// recorder wraps the system's network and records traffic like an eavesdropper.
type recorder struct {
	mux.Network

	mu      sync.Mutex // guards the fields below
	streams map[wire.Kind][]*recorded
	packets []capture
}

func newRecorder() *recorder {
	return &recorder{Network: mux.System(), streams: map[wire.Kind][]*recorded{}}
}

func (r *recorder) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := r.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return &recorded{Conn: c, r: r, capture: capture{to: addr}}, nil
}

func (r *recorder) Listen(bind string) (net.Listener, net.PacketConn, error) {
	l, p, err := r.Network.Listen(bind)
	if err != nil {
		return nil, nil, err
	}
	return l, &recordedPackets{p, r}, nil
}

// recorded is a stream that a member opened.
type recorded struct {
	net.Conn
	r       *recorder
	capture capture // guarded by r.mu
}

func (c *recorded) Write(p []byte) (int, error) {
	c.r.mu.Lock()
	if len(c.capture.bytes) == 0 {
		kind := mux.KindOf(p)
		c.r.streams[kind] = append(c.r.streams[kind], c)
		if all := c.r.streams[kind]; len(all) > keptStreams {
			c.r.streams[kind] = all[1:]
		}
	}
	if room := keptBytes - len(c.capture.bytes); room > 0 {
		c.capture.bytes = append(c.capture.bytes, p[:min(room, len(p))]...)
	}
	c.r.mu.Unlock()
	return c.Conn.Write(p)
}

type recordedPackets struct {
	net.PacketConn
	r *recorder
}

func (p *recordedPackets) WriteTo(b []byte, to net.Addr) (int, error) {
	p.r.mu.Lock()
	if len(p.r.packets) == keptPackets {
		p.r.packets = p.r.packets[1:]
	}
	p.r.packets = append(p.r.packets, capture{to.String(), bytes.Clone(b)})
	p.r.mu.Unlock()
	return p.PacketConn.WriteTo(b, to)
}

// stream returns the nth recorded stream of a kind, wrapping around. It returns false if there is
// none.
func (r *recorder) stream(kind wire.Kind, nth int) (capture, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := r.streams[kind]
	if len(all) == 0 {
		return capture{}, false
	}
	s := all[nth%len(all)].capture
	return capture{s.to, bytes.Clone(s.bytes)}, true
}

func (r *recorder) packet(nth int) (capture, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.packets) == 0 {
		return capture{}, false
	}
	p := r.packets[nth%len(r.packets)]
	return capture{p.to, bytes.Clone(p.bytes)}, true
}

// kinds returns the kinds of the recorded streams. Kind 0 means unknown.
func (r *recorder) kinds() []wire.Kind {
	r.mu.Lock()
	defer r.mu.Unlock()
	var all []wire.Kind
	for _, kind := range []wire.Kind{0, wire.KindRaft, wire.KindCall, wire.KindGossip} {
		if len(r.streams[kind]) > 0 {
			all = append(all, kind)
		}
	}
	return all
}
