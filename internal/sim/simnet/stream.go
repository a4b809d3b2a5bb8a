package simnet

import (
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/godistlock/distlock/internal/transport/mux"
)

// stream is a connection with two ends. Net.mu guards it.
type stream struct {
	id      uint64
	ends    [2]*conn // the dialing end comes first
	opening []byte   // the first bytes that the dialer has sent
}

const openingSize = 16

// mark is a control flag on a segment.
type mark int

const (
	markNone  mark = iota
	markEnd        // the writer has closed
	markReset      // the connection was reset
)

// segment is one write's data in flight.
type segment struct {
	at   time.Time // arrival time
	data []byte
	mark mark
}

// half is one direction of a stream. Guarded by Net.mu.
type half struct {
	net      *Net
	from, to *conn
	sent     int       // bytes written, for Write.Offset
	inFlight []segment // in write order; a late segment delays all later segments
	armed    bool      // a timer will deliver inFlight[0]
	arrived  []byte    // not yet read
	bytes    int       // bytes in flight or unread, at most window
	end      mark      // the mark that has arrived, if any
	lost     bool      // all further writes are dropped
	changed  signal
}

// push sends a segment.
func (h *half) push(p segment) {
	n := h.net
	p.at = time.Now().Add(n.link(h.from.host.ip, h.to.host.ip).sampleInput(h.to.host))
	h.bytes += len(p.data)
	h.inFlight = append(h.inFlight, p)
	h.arm()
}

// arm schedules delivery of the segments in flight, unless the link is blocked. Net.resume calls it
// again once the link is unblocked.
func (h *half) arm() {
	if h.armed || len(h.inFlight) == 0 || !h.net.passable(h.from.host, h.to.host) {
		return
	}
	wait := time.Until(h.inFlight[0].at)
	if wait <= 0 {
		h.deliver()
		return
	}
	h.armed = true
	time.AfterFunc(wait, func() {
		h.net.mu.Lock()
		defer h.net.mu.Unlock()
		h.armed = false
		h.arm()
	})
}

// deliver delivers all segments that are due.
func (h *half) deliver() {
	now := time.Now()
	for len(h.inFlight) > 0 && !h.inFlight[0].at.After(now) {
		p := h.inFlight[0]
		h.inFlight = h.inFlight[1:]
		h.take(p)
	}
	h.changed.raise()
	h.arm()
}

func (h *half) take(p segment) {
	if h.to.closed {
		h.bytes -= len(p.data)
		if len(p.data) > 0 && !h.from.closed && h.from.in.end != markReset {
			h.to.out.push(segment{mark: markReset}) // the reader has closed its end
		}
		return
	}
	h.arrived = append(h.arrived, p.data...)
	if p.mark != markNone {
		h.end = p.mark
	}
	if p.mark == markReset {
		h.to.out.lost = true
		h.to.out.changed.raise() // wake a blocked writer
	}
}

// removeIfClosed removes a stream if both ends are closed. Data in flight then has no reader.
func (n *Net) removeIfClosed(s *stream) {
	if s.ends[0].closed && s.ends[1].closed {
		delete(n.streams, s.id)
	}
}

// conn is one end of a stream.
type conn struct {
	host          *host
	stream        *stream
	in, out       *half
	local, remote *net.TCPAddr
	dialer        bool
	closed        bool // guarded by Net.mu
	read, write   deadline
	// writing serializes Write calls. It is a channel with capacity 1 because blocking on a mutex
	// would stop virtual time.
	writing chan struct{}
}

// connect makes a stream and puts its far end into l's backlog; n.mu is held.
func (n *Net) connect(h *host, l *listener) *conn {
	n.lastID++
	h.lastLocal++
	s := &stream{id: n.lastID}
	near := &conn{host: h, stream: s, local: h.tcp(firstLocal + h.lastLocal%10000), remote: l.addr, dialer: true, writing: make(chan struct{}, 1)}
	far := &conn{host: l.host, stream: s, local: l.addr, remote: near.local, writing: make(chan struct{}, 1)}
	near.out, far.out = &half{net: n, from: near, to: far}, &half{net: n, from: far, to: near}
	near.in, far.in = far.out, near.out
	s.ends = [2]*conn{near, far}
	n.streams[s.id] = s
	l.backlog = append(l.backlog, far)
	l.changed.raise()
	return near
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.remote }

func (c *conn) SetReadDeadline(t time.Time) error  { return c.setDeadline(t, &c.read) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.setDeadline(t, &c.write) }
func (c *conn) SetDeadline(t time.Time) error      { return c.setDeadline(t, &c.read, &c.write) }

func (c *conn) setDeadline(t time.Time, ds ...*deadline) error {
	c.host.net.mu.Lock()
	defer c.host.net.mu.Unlock()
	if c.closed {
		return c.fail("set", net.ErrClosed)
	}
	for _, d := range ds {
		d.set(t)
	}
	return nil
}

func (c *conn) fail(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Source: c.local, Addr: c.remote, Err: err}
}

func (c *conn) Read(p []byte) (int, error) {
	for {
		got, wait, err := c.tryRead(p)
		if wait == nil {
			return got, err
		}
		select {
		case <-wait:
		case <-c.read.wait():
		}
	}
}

// tryRead reads without blocking. If it has no result, it returns a channel to wait on.
func (c *conn) tryRead(p []byte) (int, <-chan struct{}, error) {
	n, in := c.host.net, c.in
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case c.closed:
		return 0, nil, c.fail("read", net.ErrClosed)
	case c.read.isExpired():
		return 0, nil, c.fail("read", os.ErrDeadlineExceeded)
	case len(p) == 0:
		return 0, nil, nil
	case c.host.frozen:
	case len(in.arrived) > 0:
		got := copy(p, in.arrived)
		in.arrived = in.arrived[got:]
		in.bytes -= got
		in.changed.raise()
		return got, nil, nil
	case in.end == markReset:
		return 0, nil, c.fail("read", syscall.ECONNRESET)
	case in.end == markEnd:
		return 0, nil, io.EOF
	}
	return 0, in.changed.wait(), nil
}

func (c *conn) Write(p []byte) (int, error) {
	select {
	case c.writing <- struct{}{}:
	case <-c.write.wait():
		return 0, c.fail("write", os.ErrDeadlineExceeded)
	}
	defer func() { <-c.writing }()
	w := c.describe(p)
	deliver, action := c.host.net.actionFor(w)
	if action == Deliver {
		deliver = len(p)
	}
	done, err := c.writeAll(p[:deliver])
	if err != nil || action == Deliver {
		return done, err
	}
	c.lose(action)
	return len(p), nil
}

// describe returns the Write for p. It records the dialer's first bytes, which identify the
// stream's kind.
func (c *conn) describe(p []byte) Write {
	n, s := c.host.net, c.stream
	n.mu.Lock()
	defer n.mu.Unlock()
	if c.dialer && len(s.opening) < openingSize {
		s.opening = append(s.opening, p[:min(len(p), openingSize-len(s.opening))]...)
	}
	w := Write{
		Stream: s.id, From: c.host.ip, To: c.in.from.host.ip, Dialer: c.dialer,
		Kind: mux.KindOf(s.opening), Offset: c.out.sent, Data: p,
	}
	c.out.sent += len(p)
	n.record(w.From, w.To, p)
	return w
}

func (c *conn) writeAll(p []byte) (int, error) {
	done := 0
	for {
		got, wait, err := c.tryWrite(p[done:])
		done += got
		if wait == nil {
			return done, err
		}
		select {
		case <-wait:
		case <-c.write.wait():
		}
	}
}

// tryWrite writes without blocking. If some bytes do not fit, it returns a channel to wait on.
func (c *conn) tryWrite(p []byte) (int, <-chan struct{}, error) {
	n, out := c.host.net, c.out
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case c.closed:
		return 0, nil, c.fail("write", net.ErrClosed)
	case c.write.isExpired():
		return 0, nil, c.fail("write", os.ErrDeadlineExceeded)
	case c.in.end == markReset:
		return 0, nil, c.fail("write", syscall.EPIPE)
	case len(p) == 0, out.lost:
		return len(p), nil, nil
	}
	k := min(len(p), window-out.bytes)
	if k > 0 {
		out.push(segment{data: append([]byte(nil), p[:k]...)})
	}
	if k == len(p) {
		return k, nil, nil
	}
	return k, out.changed.wait(), nil
}

// lose drops all further data in this direction.
func (c *conn) lose(action Action) {
	n := c.host.net
	n.mu.Lock()
	defer n.mu.Unlock()
	c.out.lost = true
	if action == Reset && !c.closed {
		c.out.push(segment{mark: markReset})
		c.in.push(segment{mark: markReset})
	}
}

// Close closes this end. The peer reads the data written so far, then EOF.
func (c *conn) Close() error {
	n := c.host.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if c.closed {
		return c.fail("close", net.ErrClosed)
	}
	c.shut(markEnd)
	return nil
}

// shut closes this end and notifies the peer. The caller holds Net.mu.
func (c *conn) shut(m mark) {
	if c.closed {
		return
	}
	c.closed = true
	c.in.bytes -= len(c.in.arrived)
	c.in.arrived = nil
	endIsLost := c.out.lost && m == markEnd
	if c.in.end != markReset && !endIsLost {
		c.out.push(segment{mark: m})
	}
	c.in.changed.raise()
	c.out.changed.raise()
	c.read.set(time.Time{}) // stop the deadline timers
	c.write.set(time.Time{})
	c.host.net.removeIfClosed(c.stream)
}

// listener is a host's TCP port.
type listener struct {
	host    *host
	addr    *net.TCPAddr
	backlog []*conn // guarded by Net.mu, like the fields below
	closed  bool
	changed signal
}

func (l *listener) Addr() net.Addr { return l.addr }

func (l *listener) Accept() (net.Conn, error) {
	n := l.host.net
	for {
		n.mu.Lock()
		if l.closed {
			n.mu.Unlock()
			return nil, &net.OpError{Op: "accept", Net: "tcp", Source: l.addr, Err: net.ErrClosed}
		}
		if len(l.backlog) > 0 && !l.host.frozen && l.host.full() {
			n.mu.Unlock()
			return nil, &net.OpError{Op: "accept", Net: "tcp", Source: l.addr, Err: syscall.EMFILE}
		}
		if len(l.backlog) > 0 && !l.host.frozen {
			c := l.backlog[0]
			l.backlog = l.backlog[1:]
			n.changed.raise() // a dial may be waiting for backlog space
			takes := l.host.acceptTime
			n.mu.Unlock()
			time.Sleep(takes) //nolint:forbidigo // simulates work, which nothing interrupts
			return c, nil
		}
		wait := l.changed.wait()
		n.mu.Unlock()
		<-wait
	}
}

func (l *listener) Close() error {
	l.host.net.mu.Lock()
	defer l.host.net.mu.Unlock()
	if l.closed {
		return &net.OpError{Op: "close", Net: "tcp", Source: l.addr, Err: net.ErrClosed}
	}
	l.shut()
	return nil
}

// shut closes the port and resets the streams in the backlog. The caller holds Net.mu.
func (l *listener) shut() {
	l.closed = true
	delete(l.host.listeners, l.addr.Port)
	for _, c := range l.backlog {
		c.shut(markReset)
	}
	l.backlog = nil
	l.changed.raise()
	l.host.net.changed.raise()
}
