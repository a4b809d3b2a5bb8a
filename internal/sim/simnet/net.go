// Package simnet is an in-memory network with fault injection: delays, partitions, frozen and
// crashed hosts, and lost packets and replies. It only blocks on channels and timers, so it works
// in testing/synctest's virtual time.
//
// A seed drives all random decisions, independently for each direction between two hosts. It
// doesn't control goroutine scheduling; the tests/replay command does that.
package simnet

import (
	"context"
	"fmt"
	"hash/fnv"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/godistlock/distlock/internal/transport/mux"
)

// DefaultDelay is the initial one-way delay between two hosts. A host reaches itself without delay.
const DefaultDelay = 200 * time.Microsecond

const (
	window      = 256 << 10 // buffered bytes per stream direction; then Write blocks
	backlog     = 128       // streams waiting for Accept; then Dial blocks
	packetQueue = 1024      // packets waiting for ReadFrom; any more are dropped
	maxPacket   = 65507     // bytes
	firstPort   = 40000     // base of the ports assigned for port 0
	firstLocal  = 50000     // base of the ephemeral ports for dials
)

// Net is a simulated network. Its methods are safe for concurrent use and never block.
type Net struct {
	// mu guards the fields below and all hosts, streams and sockets. It is never held while waiting.
	mu        sync.Mutex
	seed      uint64
	delay     time.Duration // default for new links
	jitter    time.Duration
	loss      float64
	hosts     map[string]*host
	links     map[[2]string]*link
	streams   map[uint64]*stream // streams with at least one open end
	lastID    uint64
	changed   signal // wakes dials when a host, listener or link changes
	tap       func(Write) (int, Action)
	packetTap func(from, to *net.UDPAddr, data []byte)
	losses    []*Loss

	fingerprint uint64
}

// link is one direction between two hosts.
type link struct {
	partitioned   bool
	delay, jitter time.Duration
	loss          float64 // probability of packet loss
	rng           *rand.Rand
}

// New returns a network without hosts.
func New(seed uint64) *Net {
	return &Net{
		seed: seed, delay: DefaultDelay,
		hosts: map[string]*host{}, links: map[[2]string]*link{}, streams: map[uint64]*stream{},
	}
}

// Host returns the network as seen from the host ip, such as 10.0.0.1. Calls with the same ip
// return the same host.
func (n *Net) Host(ip string) mux.Network {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.host(ip)
}

func (n *Net) host(ip string) *host {
	if _, err := netip.ParseAddr(ip); err != nil {
		// An invalid address is a bug in the test.
		panic(fmt.Sprintf("simnet: a host is named by its IP address: %v", err))
	}
	h := n.hosts[ip]
	if h == nil {
		h = &host{net: n, ip: ip, listeners: map[int]*listener{}, packets: map[int]*packetConn{}}
		n.hosts[ip] = h
	}
	return h
}

func (n *Net) link(from, to string) *link {
	l := n.links[[2]string{from, to}]
	if l == nil {
		h := fnv.New64a()
		h.Write([]byte(from + ">" + to))
		l = &link{delay: n.delay, jitter: n.jitter, loss: n.loss, rng: rand.New(rand.NewPCG(n.seed, h.Sum64()))}
		if from == to {
			l.delay = 0
			l.jitter = 0
			l.loss = 0
		}
		n.links[[2]string{from, to}] = l
	}
	return l
}

// sample returns the delay for one transmission.
func (l *link) sample() time.Duration {
	if l.jitter <= 0 {
		return l.delay
	}
	return l.delay + time.Duration(l.rng.Int64N(int64(l.jitter)))
}

// sampleInput returns the delay until the receiving process sees a transmission, including any time
// for which its input is held. to is nil if there is no host at the address.
func (l *link) sampleInput(to *host) time.Duration {
	if to == nil {
		return l.sample()
	}
	return max(l.sample(), time.Until(to.heldUntil))
}

// passable reports whether data can travel from one host to the other.
func (n *Net) passable(from, to *host) bool {
	return !n.link(from.ip, to.ip).partitioned && !from.frozen && !to.frozen
}

// resume restarts stalled deliveries, oldest stream first, and wakes waiting dials.
func (n *Net) resume() {
	for _, id := range slices.Sorted(maps.Keys(n.streams)) {
		s := n.streams[id]
		for _, c := range s.ends {
			c.out.arm()
			c.in.changed.raise() // a reader on a thawed host
		}
	}
	for _, ip := range slices.Sorted(maps.Keys(n.hosts)) {
		h := n.hosts[ip]
		for _, l := range h.listeners {
			l.changed.raise()
		}
		for _, p := range h.packets {
			p.changed.raise()
		}
	}
	n.changed.raise()
}

// host is a machine with one address and at most one simulated process.
type host struct {
	net       *Net
	ip        string
	frozen    bool
	instance  int // number of CloseHost calls
	most      int // socket limit; 0 for no limit
	listeners map[int]*listener
	packets   map[int]*packetConn
	lastPort  int
	lastLocal int

	heldUntil  time.Time     // see HoldInput
	acceptTime time.Duration // see SetAcceptTime
	dialTime   time.Duration // see SetDialTime
}

// Listen accepts ":0", ":port" or "ip:port", where ip is the host's own or the unspecified address.
func (h *host) Listen(bind string) (net.Listener, net.PacketConn, error) {
	port, err := h.parseBind(bind)
	if err != nil {
		return nil, nil, &net.OpError{Op: "listen", Net: "tcp", Err: fmt.Errorf("%s: %w", bind, err)}
	}
	n := h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	for port == 0 {
		h.lastPort++
		if p := firstPort + h.lastPort; h.listeners[p] == nil && h.packets[p] == nil {
			port = p
		}
	}
	if h.listeners[port] != nil || h.packets[port] != nil {
		return nil, nil, &net.OpError{Op: "listen", Net: "tcp", Err: fmt.Errorf("%s: %w", bind, syscall.EADDRINUSE)}
	}
	l := &listener{host: h, addr: h.tcp(port)}
	p := &packetConn{host: h, addr: &net.UDPAddr{IP: net.ParseIP(h.ip), Port: port}}
	h.listeners[port], h.packets[port] = l, p
	n.changed.raise()
	return l, p, nil
}

func (h *host) parseBind(bind string) (int, error) {
	ip, text, err := net.SplitHostPort(bind)
	if err != nil {
		return 0, err
	}
	a, err := netip.ParseAddr(ip)
	allAddresses := ip == "" || err == nil && a.IsUnspecified()
	if !allAddresses && ip != h.ip {
		return 0, syscall.EADDRNOTAVAIL
	}
	port, err := strconv.ParseUint(text, 10, 16)
	return int(port), err
}

func (h *host) tcp(port int) *net.TCPAddr { return &net.TCPAddr{IP: net.ParseIP(h.ip), Port: port} }

// Dial connects to addr in one round trip. It fails if nothing is listening there, and blocks while
// the hosts are partitioned or h is frozen.
func (h *host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	fail := func(err error) (net.Conn, error) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: fmt.Errorf("%s: %w", addr, err)}
	}
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return fail(err)
	}
	n := h.net
	n.mu.Lock()
	if h.full() {
		n.mu.Unlock()
		return fail(syscall.EMFILE)
	}
	instance := h.instance
	target := n.host(to.Addr().String())
	for arrived := false; ; { // n.mu is held at the top of each iteration
		var wait <-chan struct{}
		var trip time.Duration
		switch {
		case h.instance != instance:
			n.mu.Unlock()
			return fail(net.ErrClosed)
		case ctx.Err() != nil:
			n.mu.Unlock()
			return fail(ctx.Err())
		case h.frozen || n.link(h.ip, target.ip).partitioned || n.link(target.ip, h.ip).partitioned:
			wait = n.changed.wait()
			arrived = false
		case !arrived:
			trip = h.dialTime + n.link(h.ip, target.ip).sample() + n.link(target.ip, h.ip).sampleInput(h)
			arrived = true
		default:
			l := target.listeners[int(to.Port())]
			if l == nil {
				n.mu.Unlock()
				return fail(syscall.ECONNREFUSED)
			}
			if len(l.backlog) < backlog {
				c := n.connect(h, l)
				n.mu.Unlock()
				return c, nil
			}
			wait = n.changed.wait()
		}
		n.mu.Unlock()
		pause(ctx, wait, trip)
		n.mu.Lock()
	}
}

// Hold fails while h is at the limit set by LimitSockets. The returned Closer doesn't use up a
// socket.
func (h *host) Hold() (io.Closer, error) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if h.full() {
		return nil, syscall.EMFILE
	}
	return io.NopCloser(nil), nil
}

// pause blocks until wait is closed, or for d if wait is nil. It returns early if ctx is done.
func pause(ctx context.Context, wait <-chan struct{}, d time.Duration) {
	if wait == nil {
		if d <= 0 {
			return
		}
		timer := time.NewTimer(d)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-ctx.Done():
		}
		return
	}
	select {
	case <-wait:
	case <-ctx.Done():
	}
}
