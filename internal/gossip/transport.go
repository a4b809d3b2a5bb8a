package gossip

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/gossip/filter"
	"github.com/hashicorp/memberlist"
)

// memberlist's default transport opens its own sockets and passes all input on unchecked. We need
// gossip to share one port with Raft and the lock RPCs, and bad input must not crash the
// application. This transport therefore gets its packets and streams from Config, and runs all
// input through package filter.

// Transport limits. Excess traffic is dropped, because gossip tolerates loss but must never block.
const (
	maxPacket  = 65507 // bytes that fit into one UDP packet
	maxStreams = 128   // incoming streams that may be open at a time
)

var errClosed = errors.New("gossip is closed")

// transport connects memberlist to the packets and streams provided by Config. After Shutdown,
// every method returns immediately. The methods that memberlist calls recover from their own
// panics.
type transport struct {
	spawner   *base.Spawner
	isLagging func() bool
	rejected  func(addr, reason, text string) // Config.Rejected; may be nil

	packets   packetCarrier
	dial      func(ctx context.Context, addr string) (net.Conn, error)
	accept    func(ctx context.Context) (net.Conn, error)
	advertise netip.AddrPort
	filter    *filter.Filter
	members   *table
	log       *slog.Logger

	ctx     context.Context // cancelled by Shutdown
	cancel  context.CancelFunc
	in      chan *memberlist.Packet // unbuffered; never closed, or memberlist would read nil
	streams chan net.Conn
	pings   pings
	repeats base.LogLimiter // rate-limits warnings, by host and reason
	wg      base.WaitGroup  // tracks the packet reader and acceptLoop
	once    sync.Once

	hasReceived   atomic.Bool // a valid packet has arrived
	needsRealAcks atomic.Bool // set by Leave, for which an ack is a receipt

	mu       sync.Mutex // guards conns, accepted and closed
	conns    map[*stream]struct{}
	accepted int
	closed   bool
}

var _ memberlist.NodeAwareTransport = (*transport)(nil)

func newTransport(cfg Config, f *filter.Filter, advertise netip.AddrPort, members *table, log *slog.Logger) *transport {
	t := &transport{
		isLagging: cfg.isLagging, dial: cfg.Dial, accept: cfg.Accept, advertise: advertise, members: members, log: log,
		spawner: cfg.Spawner, filter: f, rejected: cfg.Rejected,
		in:      make(chan *memberlist.Packet),
		streams: make(chan net.Conn),
		conns:   map[*stream]struct{}{},
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	if cfg.Packets != nil {
		t.packets = newUDPCarrier(cfg.Spawner, cfg.Packets, log)
	} else {
		t.packets = newStreamCarrier(cfg.Spawner, cfg.PacketStreams, log)
	}
	t.spawner.GoIn(&t.wg, t.read)       // exits when Shutdown closes the carrier
	t.spawner.GoIn(&t.wg, t.acceptLoop) // exits when ctx is cancelled
	return t
}

// FinalAdvertiseAddr returns this process's advertised address, ignoring memberlist's own settings.
func (t *transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return t.advertise.Addr().AsSlice(), int(t.advertise.Port()), nil
}

func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.in }
func (t *transport) StreamCh() <-chan net.Conn           { return t.streams }

func (t *transport) WriteTo(b []byte, addr string) (time.Time, error) {
	return t.WriteToAddress(b, memberlist.Address{Addr: addr})
}

// WriteToAddress queues a packet and never blocks. If the queue is full, the packet is dropped. It
// is safe to keep b: memberlist copies each packet to add the label, and does not reuse the copy.
func (t *transport) WriteToAddress(b []byte, a memberlist.Address) (_ time.Time, err error) {
	defer t.spawner.Catch(&err)
	if len(b) > maxPacket {
		return time.Time{}, fmt.Errorf("gossip: packet of %d bytes", len(b))
	}
	ap, err := netip.ParseAddrPort(a.Addr) // never a name: resolving one would block
	if err != nil || ap.Port() == 0 {
		return time.Time{}, fmt.Errorf("gossip: %q is not a valid IP:port", a.Addr)
	}
	plain := t.filter.Plaintext(b)
	if !t.pings.tryRecord(plain) {
		return time.Time{}, errClosed
	}
	if t.shouldFakeAck() {
		t.fakeAck(plain)
	}
	t.packets.send(t.filter.SealPacket(b, a.Name), ap)
	return time.Now(), nil
}

func (t *transport) read() {
	plain := make([]byte, 0, 1<<16)
	for {
		in, ok := t.packets.receive()
		if !ok {
			return
		}
		b, err := t.filter.CheckPacket(in.b, plain)
		if err != nil {
			t.reject(packetInput, in.from, err)
			continue
		}
		t.hasReceived.Store(true)
		for _, node := range t.filter.Departures(b) {
			t.members.noteDeparture(node)
		}
		p := &memberlist.Packet{Buf: b, From: in.from, Timestamp: time.Now()}
		select {
		case t.in <- p:
		case <-t.ctx.Done():
			return
		}
	}
}

func (t *transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	return t.DialAddressTimeout(memberlist.Address{Addr: addr}, timeout)
}

func (t *transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (_ net.Conn, err error) {
	defer t.spawner.Catch(&err)
	ctx, cancel := context.WithTimeout(t.ctx, timeout)
	defer cancel()
	nc, err := t.dial(ctx, a.Addr)
	if err != nil {
		return nil, err
	}
	// Set a deadline now, because memberlist writes its label to the stream before it sets one.
	if err := nc.SetDeadline(time.Now().Add(timeout)); err != nil {
		_ = nc.Close()
		return nil, err
	}
	s := t.track(nc, dialedStream)
	if s == nil {
		return nil, errClosed
	}
	s.node = a.Name
	return s, nil
}

func (t *transport) acceptLoop() {
	for {
		nc, err := t.accept(t.ctx)
		if err != nil {
			return
		}
		s := t.track(nc, acceptedStream)
		if s == nil {
			continue
		}
		select {
		case t.streams <- s:
		case <-t.ctx.Done():
			_ = s.Close()
			return
		}
	}
}

// Values that tell transport.track which side opened a stream.
const (
	acceptedStream = true
	dialedStream   = false
)

// track registers nc, so that Shutdown closes it. If the transport is closed or has too many
// streams, track closes nc and returns nil.
func (t *transport) track(nc net.Conn, accepted bool) *stream {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed || accepted && t.accepted >= maxStreams {
		_ = nc.Close()
		return nil
	}
	s := &stream{Conn: nc, t: t, accepted: accepted, message: t.filter.NewIncoming(accepted)}
	t.conns[s] = struct{}{}
	if accepted {
		t.accepted++
	}
	return s
}

// Shutdown stops all I/O and waits for the transport's goroutines to exit.
func (t *transport) Shutdown() error {
	t.once.Do(func() {
		t.cancel()
		t.mu.Lock()
		t.closed = true
		conns := t.conns
		t.conns = map[*stream]struct{}{}
		t.mu.Unlock()
		for s := range conns {
			_ = s.Conn.Close()
		}
		t.packets.close()
		t.wg.Wait() // wait before faking acks, as an incoming packet can start another probe
		t.ackPendingPings()
	})
	return nil
}

// ackPendingPings completes memberlist's outstanding probes by faking their acks. An ack can't be
// lost once it is sent: t.in is unbuffered, and memberlist always handles a received packet before
// it checks for shutdown.
func (t *transport) ackPendingPings() {
	// Use a timeout, because nothing reads t.in if memberlist failed to start.
	limit := time.NewTimer(base.PollInterval)
	defer limit.Stop()
	ack := func(seq uint32) bool {
		p, err := t.filter.AckPacket(seq)
		if err != nil {
			return false
		}
		select {
		case t.in <- p:
			return true
		case <-limit.C:
			return false
		}
	}
	// Send a dummy ack first, as a barrier. t.in is unbuffered, so once memberlist receives this ack,
	// it has finished handling the last real packet.
	ok := ack(0)
	for _, seq := range t.pings.take() {
		if !ok {
			return
		}
		ok = ack(seq)
	}
}

// stream is a connection whose input is validated by package filter. It closes itself when a write
// fails, because memberlist leaks the stream if writing the label fails.
//
// memberlist calls Read and Close from the same goroutine.
type stream struct {
	net.Conn
	t        *transport
	node     string // peer's node name if we dialed; set before the stream is used
	accepted bool

	message filter.Incoming // only the reading goroutine uses these fields
	unread  []byte          // the part of the message that memberlist has not read
	done    bool            // the message was received, or receiving failed
}

// Read returns bytes of the incoming message, but only after the whole message is validated.
func (s *stream) Read(p []byte) (_ int, err error) {
	defer s.t.spawner.Catch(&err)
	if !s.done {
		if err := s.receive(); err != nil {
			return 0, err
		}
	}
	if len(s.unread) == 0 {
		return 0, io.EOF
	}
	n := copy(p, s.unread)
	s.unread = s.unread[n:]
	return n, nil
}

func (s *stream) receive() error {
	left, err := s.message.Receive(s.Conn)
	s.unread = left
	s.done = true
	if err == nil {
		if s.node != "" {
			s.t.members.heard(s.node)
			s.t.filter.RecordReply(s.node)
		}
		return nil
	}
	s.unread = nil
	s.message.Drop()
	s.t.reject(streamInput, s.RemoteAddr(), err)
	return err
}

func (s *stream) Write(p []byte) (_ int, err error) {
	defer s.t.spawner.Catch(&err)
	if n, err := s.Conn.Write(s.t.filter.SealStream(s.t.trim(p, s.peer()))); err != nil {
		_ = s.Close()
		return min(n, len(p)), err
	}
	return len(p), nil
}

// trim takes an outgoing member list, and returns it without the nodes that the recipient doesn't
// need. Any other kind of stream message is returned unchanged.
//
// memberlist has encoded the whole list by then, so a hub's work for each exchange grows with the
// fleet. Up to 300 processes, that is a small part of its work ("make bench PART=scale").
func (t *transport) trim(p []byte, reader Meta) []byte {
	if reader.Instance.IsZero() {
		return p
	}
	wanted := t.members.nodesFor(reader)
	if wanted == nil {
		return p
	}
	x, ok := t.filter.DecodeExchange(slices.Clone(p)) // Write must not retain p
	if !ok {
		return p
	}
	x.Nodes = slices.DeleteFunc(x.Nodes, func(n filter.Node) bool { return !wanted[n.Name] })
	return t.filter.EncodeExchange(x)
}

// peer returns the metadata of the remote process, or the zero Meta if it is unknown.
func (s *stream) peer() Meta {
	if !s.accepted {
		return s.t.members.metaOf(s.node)
	}
	g, _ := decodeGreeting(s.message.UserState()) // fails unless the peer is exchanging member lists
	return g.Meta
}

func (s *stream) Close() (err error) {
	defer s.t.spawner.Catch(&err)
	s.t.mu.Lock()
	if _, ok := s.t.conns[s]; ok {
		delete(s.t.conns, s)
		if s.accepted {
			s.t.accepted--
		}
	}
	s.t.mu.Unlock()
	s.unread = nil
	s.message.Drop()
	return s.Conn.Close()
}

// pings tracks recently sent probes so that the transport can ack them itself at shutdown.
// memberlist's Shutdown doesn't wait for an outstanding probe, whose goroutine would otherwise
// linger for up to two seconds.
type pings struct {
	mu     sync.Mutex // guards the fields below
	recent [256]sentPing
	next   int
	closed bool
}

type sentPing struct {
	seq uint32
	at  time.Time
}

// maxPingWait is the longest a probe can wait for its ack. When this process is running slowly,
// memberlist stretches the probe interval by a factor of up to awarenessMax.
const maxPingWait = probeInterval * awarenessMax

// tryRecord records the outgoing plaintext packet b if it is a probe. It reports whether b may be
// sent, which is true until shutdown calls pings.take.
func (p *pings) tryRecord(b []byte) bool {
	seq, ok := filter.PingSeq(b)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return false
	}
	if ok {
		p.recent[p.next%len(p.recent)] = sentPing{seq, time.Now()}
		p.next++
	}
	return true
}

// take returns the sequence numbers of the probes that may be outstanding, and prevents any further
// packets from being sent.
func (p *pings) take() []uint32 {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	var seqs []uint32
	for _, s := range p.recent {
		if !s.at.IsZero() && time.Since(s.at) <= maxPingWait {
			seqs = append(seqs, s.seq)
		}
	}
	return seqs
}

// While this process is starved of CPU, only one in laggingProbeRatio probes waits for a real ack.
// The transport fakes the acks for the rest.
const laggingProbeRatio = 8

// shouldFakeAck reports whether the transport should ack the next probe itself. It does so for most
// probes while this process is starved of CPU, because we can't extend memberlist's timeouts to
// allow for the lag. Each missed probe costs a handshake and gossip about a suspected failure,
// which would slow every process on a busy machine even more. The remaining probes still detect a
// dead process eventually.
func (t *transport) shouldFakeAck() bool {
	return t.isLagging() && !t.needsRealAcks.Load() && rand.IntN(laggingProbeRatio) != 0
}

// fakeAck acks an outgoing packet locally if it is a probe.
func (t *transport) fakeAck(packet []byte) {
	seq, ok := filter.PingSeq(packet)
	if !ok {
		return
	}
	if ack, err := t.filter.AckPacket(seq); err == nil {
		select {
		case t.in <- ack:
		default:
		}
	}
}
