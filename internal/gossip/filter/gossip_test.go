package filter_test

import (
	"bytes"
	"context"
	"io"
	"net"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/gossip/filter"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/hashicorp/memberlist"
)

// target is a single process that gets all its input from the test.
type target struct {
	*gossip.Gossip
	node    string         // its name in memberlist
	peer    *filter.Filter // the filter of the peer that the test simulates
	packets chan []byte
	streams chan net.Conn

	rejected atomic.Int64 // calls of Config.Rejected
}

// targetSocket is the socket of a target. It discards outgoing packets.
type targetSocket struct {
	net.PacketConn
	closed chan struct{}
	in     chan []byte
}

func (p targetSocket) LocalAddr() net.Addr { return &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 9} }

func (p targetSocket) Close() error {
	close(p.closed)
	return nil
}

func (p targetSocket) WriteTo(b []byte, _ net.Addr) (int, error) { return len(b), nil }

func (p targetSocket) ReadFrom(b []byte) (int, net.Addr, error) {
	select {
	case packet := <-p.in:
		return copy(b, packet), &net.UDPAddr{IP: net.IPv4(10, 0, 0, 9), Port: 9}, nil
	case <-p.closed:
		return 0, nil, net.ErrClosed
	}
}

func newTarget(tb testing.TB, keys ...[]byte) *target {
	tb.Helper()
	f := &target{packets: make(chan []byte), streams: make(chan net.Conn)}
	self := gossip.Meta{Instance: wire.NewUUID(), Server: wire.NewUUID(), Name: "target", Addr: "127.0.0.1:9"}
	g, err := gossip.Start(gossip.Config{
		Self: self, Group: "test", Keys: keys, Packets: targetSocket{closed: make(chan struct{}), in: f.packets},
		Rejected: func(_, _, _ string) { f.rejected.Add(1) },
		Dial: func(ctx context.Context, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		},
		Accept: func(ctx context.Context) (net.Conn, error) {
			select {
			case c := <-f.streams:
				return c, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		},
	})
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = g.Close() })
	f.Gossip = g
	f.node = self.Instance.String()
	if f.peer, err = filter.New("test", wire.NewUUID(), keys); err != nil {
		tb.Fatal(err)
	}
	return f
}

// stream sends p and waits until the target closes the stream.
func (f *target) stream(p []byte) {
	near, far := net.Pipe()
	f.streams <- far
	_ = near.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := near.Write(p); err == nil {
		_, _ = io.Copy(io.Discard, near)
	}
	_ = near.Close()
}

// A small payload must not make memberlist panic or allocate much memory.
func TestHostilePayloadsCostLittle(t *testing.T) {
	for name, keys := range map[string][][]byte{"plain": nil, "with keys": {filter.Key('a')}} {
		t.Run(name, func(t *testing.T) {
			f := newTarget(t, keys...)
			var before, after runtime.MemStats
			group := f.peer.Label()
			allowed := uint64(4 << 20)
			for name, p := range filter.Hostile(t) {
				s := f.peer.SealStream(p)
				s = append(append([]byte{filter.LabelMark, byte(len(group))}, group...), s...)
				packet, err := memberlist.AddLabelHeaderToPacket(p[:min(len(p), 1<<16-200)], group)
				if err != nil {
					t.Fatal(err)
				}
				packet = f.peer.SealPacket(packet, f.node)
				runtime.ReadMemStats(&before)
				f.stream(s)
				f.packets <- packet
				f.packets <- nil // received only after the previous packet was handled
				runtime.ReadMemStats(&after)
				if took := after.TotalAlloc - before.TotalAlloc; took > allowed {
					t.Errorf("%s: %d bytes took %d of memory", name, len(p), took)
				}
			}
			if f.rejected.Load() == 0 {
				t.Error("no rejected peer is recorded")
			}
		})
	}
}

// onWire returns p with a label header.
func onWire(label string, p []byte) []byte {
	return append(append([]byte{filter.LabelMark, byte(len(label))}, label...), p...)
}

// FuzzGossip sends correctly labelled and encrypted input to a real memberlist.
func FuzzGossip(f *testing.F) {
	for _, p := range filter.Hostile(f) {
		f.Add(p)
	}
	f.Add(filter.ExchangeOf(f, 2))
	f.Add(filter.Packed(f, filter.MsgPing, "SeqNo", 1))
	f.Add(filter.Compound([]byte{filter.MsgPing, 0x80}, filter.AliveMessage(f, 20)))
	plain, keyed := newTarget(f), newTarget(f, filter.Key('a'))
	f.Fuzz(func(_ *testing.T, p []byte) {
		if len(p) > 1<<15 {
			return
		}
		group := keyed.peer.Label()
		plain.packets <- onWire(plain.peer.Label(), p)
		keyed.packets <- keyed.peer.SealPacket(onWire(group, p), keyed.node)
		plain.streamWhole(onWire(plain.peer.Label(), p))
		keyed.streamWhole(onWire(group, keyed.peer.SealStream(p)))
	})
}

// streamWhole is like stream, but sends EOF after p, so the target does not wait for the rest of a
// truncated message.
func (f *target) streamWhole(p []byte) {
	near, far := net.Pipe()
	f.streams <- finiteStream{Conn: far, r: bytes.NewReader(p)}
	_ = near.SetDeadline(time.Now().Add(10 * time.Second))
	_, _ = io.Copy(io.Discard, near)
	_ = near.Close()
}

// finiteStream is a stream that ends after the content of r.
type finiteStream struct {
	net.Conn
	r *bytes.Reader
}

func (s finiteStream) Read(p []byte) (int, error) { return s.r.Read(p) }
