package gossip

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// A process with certificates but no secret has no key for encrypting UDP packets, so it sends them
// over TLS streams. memberlist still expects UDP semantics: packets may be lost, but sending never
// blocks. Each destination therefore has its own queue and goroutine.

// PacketStreams provides the streams that carry packets in place of UDP. The caller dials, accepts
// and secures them.
//
// A stream carries packets in one direction, from the dialer. Each packet follows a two-byte
// length. The receiver replies with one byte whenever it has read all pending data. The sender uses
// these acks to detect a dead stream and dial again; the kernel would retry for about 15 minutes.
// The first packet to an address opens a stream, and an idle stream is closed.
type PacketStreams struct {
	Local net.Addr // the listener's address; the search for peers skips it
	// Dial opens a packet stream to an IP:port, and Accept returns the next incoming one. They have
	// the same contracts as Config.Dial and Config.Accept.
	Dial   func(ctx context.Context, addr string) (net.Conn, error)
	Accept func(ctx context.Context) (net.Conn, error)
}

const (
	maxStreamPacket = 8 << 10 // maximum packet size in bytes; memberlist sends at most 1,400
	packetsRead     = 64      // receive queue capacity; stream readers block when it's full
)

// streamCarrier carries packets over PacketStreams.
type streamCarrier struct {
	spawner *base.Spawner
	cfg     PacketStreams
	log     *slog.Logger
	ctx     context.Context // cancelled by close
	cancel  context.CancelFunc
	wg      base.WaitGroup // tracks acceptLoop and one goroutine per stream
	in      chan packet

	mu      sync.Mutex // guards the fields below
	closed  bool
	dests   map[netip.AddrPort]*destination
	dialing int // number of dials in progress
	sources map[*source]struct{}
}

func newStreamCarrier(spawner *base.Spawner, cfg PacketStreams, log *slog.Logger) *streamCarrier {
	c := &streamCarrier{
		spawner: spawner, cfg: cfg, log: log, in: make(chan packet, packetsRead),
		dests: map[netip.AddrPort]*destination{}, sources: map[*source]struct{}{},
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.spawner.GoIn(&c.wg, c.acceptLoop) // exits when ctx is cancelled
	return c
}

// receive returns the next packet. Its source is the stream's remote address, which isn't an
// address that the sender listens on.
func (c *streamCarrier) receive() (packet, bool) {
	select {
	case p := <-c.in:
		return p, c.ctx.Err() == nil
	case <-c.ctx.Done():
		return packet{}, false
	}
}

func (c *streamCarrier) close() {
	c.mu.Lock()
	c.closed = true // no goroutine starts after this
	c.mu.Unlock()
	c.cancel()
	c.wg.Wait()
}

// Limits on outgoing traffic. Packets that would exceed them are dropped.
const (
	maxDestinations  = 256 // addresses tracked, including those whose dial failed
	maxDials         = 64  // concurrent dials
	destinationQueue = 32  // queued packets for each address
	gatherBytes      = 16 << 10

	dialTimeout  = base.CallTimeout
	writeTimeout = time.Second      // a write blocks only if the peer does not read
	ackTimeout   = base.CallTimeout // a stream is closed if an ack takes longer
	busyFor      = probeInterval    // a stream can't be evicted for this long after a send

	// idleOut is how long an unused outgoing stream stays open. It is long enough for an idle client
	// to probe all its peers twice. memberlist reshuffles the probe order after each pass, so two
	// probes of one peer can be almost two passes apart.
	idleOut = 30 * clientProbeInterval

	firstRedial = probeInterval / 4 // backoff after a failed dial; doubles up to lastRedial
	lastRedial  = 2 * probeInterval
)

var (
	errNoAck   = errors.New("the peer has stopped acknowledging packets")
	errEvicted = errors.New("evicted for another address")
)

// destination holds the send queue and dial state for one address.
type destination struct {
	to    netip.AddrPort
	queue chan []byte   // outgoing packets; send only while holding streamCarrier.mu
	gone  chan struct{} // closed on eviction, with streamCarrier.mu held

	// Guarded by streamCarrier.mu.
	running bool // a serve goroutine is running for this address
	dialing bool
	last    time.Time     // when the last packet was sent
	retry   time.Time     // don't redial before this time
	wait    time.Duration // current redial backoff
}

// send queues b, and opens a stream to the address if there is none.
func (c *streamCarrier) send(b []byte, to netip.AddrPort) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || len(b) == 0 || len(b) > maxStreamPacket {
		return
	}
	now := time.Now()
	to = unmap(to)
	p := c.dests[to]
	if p == nil {
		if len(c.dests) >= maxDestinations && !c.tryEvict(now) {
			return
		}
		p = &destination{to: to, queue: make(chan []byte, destinationQueue), gone: make(chan struct{})}
		c.dests[to] = p
	}
	p.last = now
	if !p.running {
		if c.dialing >= maxDials || now.Before(p.retry) {
			return
		}
		p.running, p.dialing = true, true
		c.dialing++
		c.spawner.GoIn(&c.wg, func() { c.serve(p) }) // exits on close, eviction or stream closure
	}
	select {
	case p.queue <- b:
	default:
	}
}

// tryEvict removes the least recently used destination, and reports whether it found one. It
// prefers those without a stream, and never removes a busy one. c.mu must be held.
func (c *streamCarrier) tryEvict(now time.Time) bool {
	var victim *destination
	for _, p := range c.dests {
		isBusy := p.running && now.Sub(p.last) < busyFor
		if p.dialing || isBusy {
			continue
		}
		if victim == nil || p.isEvictedBefore(victim) {
			victim = p
		}
	}
	if victim == nil {
		return false
	}
	delete(c.dests, victim.to)
	close(victim.gone)
	return true
}

// isEvictedBefore reports whether p is a better candidate for eviction than the given destination.
// streamCarrier.mu must be held.
func (p *destination) isEvictedBefore(other *destination) bool {
	if p.running != other.running {
		return other.running
	}
	return p.last.Before(other.last)
}

// serve dials p and sends its packets until the stream closes.
func (c *streamCarrier) serve(p *destination) {
	ctx, cancel := context.WithTimeout(c.ctx, dialTimeout)
	nc, err := c.cfg.Dial(ctx, p.to.String())
	cancel()
	began := time.Now()
	c.mu.Lock()
	p.dialing = false
	c.dialing--
	c.mu.Unlock()
	if err == nil {
		err = c.carry(p, nc)
	}
	if err != nil && c.ctx.Err() == nil {
		c.log.Debug("packets over streams: a stream was closed", "to", p.to.String(), "error", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p.running = false
	for len(p.queue) > 0 { // drop unsent packets, which would be stale on the next stream
		<-p.queue
	}
	switch {
	case c.dests[p.to] != p: // the destination was evicted, so there is nothing to update
	case err == nil:
		delete(c.dests, p.to)
	case time.Since(began) < busyFor: // the dial failed, or the stream closed immediately
		p.wait = min(max(2*p.wait, firstRedial), lastRedial)
		p.retry = time.Now().Add(p.wait)
	default:
		p.wait = 0
	}
}

// carry writes p's packets to nc. It returns nil once the stream has been idle for idleOut.
func (c *streamCarrier) carry(p *destination, nc net.Conn) error {
	defer c.spawner.AfterDone(c.ctx, func() { _ = nc.Close() })() // interrupts a blocked write
	a := acks{done: make(chan struct{}), began: time.Now()}
	c.spawner.Go(func() { a.read(nc) }) // exits when nc is closed
	defer func() { <-a.done }()         // runs after nc.Close
	defer nc.Close()
	idle := time.NewTimer(idleOut)
	defer idle.Stop()
	var buf []byte
	for {
		select {
		case b := <-p.queue:
			buf = appendFrame(buf[:0], b)
			for len(p.queue) > 0 && len(buf) < gatherBytes {
				buf = appendFrame(buf, <-p.queue) // does not block: this is the only receiver
			}
			if a.missing() > ackTimeout {
				return errNoAck
			}
			if err := nc.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
				return err
			}
			a.expect()
			if _, err := nc.Write(buf); err != nil {
				return err
			}
			idle.Reset(idleOut)
		case <-a.done:
			return a.err
		case <-idle.C:
			return nil
		case <-p.gone:
			return errEvicted
		case <-c.ctx.Done():
			return net.ErrClosed
		}
	}
}

func appendFrame(buf, b []byte) []byte {
	return append(binary.BigEndian.AppendUint16(buf, uint16(len(b))), b...)
}

// acks reads the acknowledgments on an outgoing stream, and tracks how long the sender has been
// waiting for one.
type acks struct {
	began time.Time
	since atomic.Int64 // time of the oldest unacked write, in ns since acks.began; 0 if none
	done  chan struct{}
	err   error // the read error; set before done is closed
}

func (a *acks) expect() { a.since.CompareAndSwap(0, max(int64(time.Since(a.began)), 1)) }

func (a *acks) missing() time.Duration {
	since := a.since.Load()
	if since == 0 {
		return 0
	}
	return time.Since(a.began) - time.Duration(since)
}

func (a *acks) read(nc net.Conn) {
	defer close(a.done)
	var buf [64]byte
	for {
		if _, err := nc.Read(buf[:]); err != nil {
			a.err = err
			return
		}
		a.since.Store(0)
	}
}

// Limits on incoming streams.
const (
	maxSources = 512 // maximum open streams; at the limit, the longest idle one is evicted
	// idleIn is how long an incoming stream may be idle. A live sender closes its idle stream after
	// idleOut, so a stream that is idle for twice as long has probably lost its sender.
	idleIn       = 2 * idleOut
	frameTimeout = 5 * writeTimeout // time to read the rest of a partially received packet
)

// source is an accepted stream that delivers packets from one peer.
type source struct {
	nc    net.Conn
	from  net.Addr
	heard time.Time // time of the last activity; guarded by streamCarrier.mu
}

func (c *streamCarrier) acceptLoop() {
	for {
		nc, err := c.cfg.Accept(c.ctx)
		if err != nil {
			return
		}
		c.admit(&source{nc: nc, from: nc.RemoteAddr()})
	}
}

func (c *streamCarrier) admit(s *source) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		_ = s.nc.Close()
		return
	}
	if len(c.sources) >= maxSources {
		var victim *source
		for o := range c.sources {
			if victim == nil || o.heard.Before(victim.heard) {
				victim = o
			}
		}
		delete(c.sources, victim)
		// Closing an encrypted stream may block briefly.
		c.spawner.GoIn(&c.wg, func() { _ = victim.nc.Close() })
	}
	s.heard = time.Now()
	c.sources[s] = struct{}{}
	c.spawner.GoIn(&c.wg, func() { c.read(s) }) // exits when the stream closes or times out
}

// read reads packets until the stream closes or delivers an invalid frame.
func (c *streamCarrier) read(s *source) {
	defer c.spawner.AfterDone(c.ctx, func() { _ = s.nc.Close() })()
	defer c.closeSource(s)
	const head = 2
	r := bufio.NewReaderSize(s.nc, head+maxStreamPacket)
	for {
		if err := s.nc.SetReadDeadline(time.Now().Add(idleIn)); err != nil {
			return
		}
		if _, err := r.Peek(1); err != nil {
			return
		}
		if err := s.nc.SetReadDeadline(time.Now().Add(frameTimeout)); err != nil {
			return
		}
		frame, err := r.Peek(head)
		if err != nil {
			return
		}
		n := int(binary.BigEndian.Uint16(frame))
		if n == 0 || n > maxStreamPacket {
			c.log.Debug("packets over streams: closing a stream: invalid packet size", "from", s.from.String(), "bytes", n)
			return
		}
		frame, err = r.Peek(head + n)
		if err != nil {
			return
		}
		p := packet{append([]byte(nil), frame[head:]...), s.from}
		_, _ = r.Discard(head + n)
		c.touch(s)
		if r.Buffered() == 0 {
			if err := s.ack(); err != nil {
				return
			}
		}
		select {
		case c.in <- p:
		case <-c.ctx.Done():
			return
		}
	}
}

// ack acknowledges all the data received so far.
func (s *source) ack() error {
	if err := s.nc.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	_, err := s.nc.Write([]byte{1})
	return err
}

func (c *streamCarrier) touch(s *source) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s.heard = time.Now()
}

func (c *streamCarrier) closeSource(s *source) {
	c.mu.Lock()
	delete(c.sources, s)
	c.mu.Unlock()
	_ = s.nc.Close()
}
