package simnet

import (
	"maps"
	"net"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// SetDelay sets the one-way delay from one host to another to base plus up to jitter. Streams stay
// in order; packets may be reordered.
func (n *Net) SetDelay(from, to string, base, jitter time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.link(from, to)
	l.delay, l.jitter = base, jitter
}

// HoldInput holds everything that is sent to a host until d has passed, as if its process were
// stalled. Connections are still established immediately, because the kernel handles that.
func (n *Net) HoldInput(ip string, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.host(ip).heldUntil = time.Now().Add(d)
}

// SetAcceptTime makes each Accept on host ip take d, even if the dialer has already timed out.
// Other streams wait in the backlog, as they would for a process too CPU-starved to keep up with
// handshakes.
func (n *Net) SetAcceptTime(ip string, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.host(ip).acceptTime = d
}

// SetDialTime adds d to each Dial from host ip, like a proxy that is slow to connect. Established
// streams are unaffected.
func (n *Net) SetDialTime(ip string, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.host(ip).dialTime = d
}

// SetDelays is SetDelay for all pairs of different hosts, present and future.
func (n *Net) SetDelays(base, jitter time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.delay, n.jitter = base, jitter
	for p, l := range n.links {
		if p[0] != p[1] {
			l.delay, l.jitter = base, jitter
		}
	}
}

// SetLoss drops packets from one host to another with probability p. It does not affect streams.
func (n *Net) SetLoss(from, to string, p float64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.link(from, to).loss = p
}

// SetLosses is SetLoss for all pairs of different hosts, present and future.
func (n *Net) SetLosses(p float64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.loss = p
	for pair, l := range n.links {
		if pair[0] != pair[1] {
			l.loss = p
		}
	}
}

// Cut partitions a from b in both directions. Streams stall as they would in TCP: written data is
// delivered after Heal, unless one side has closed by then. Dials block, and packets are lost.
func (n *Net) Cut(a, b string) { n.setPartitioned(true, [2]string{a, b}, [2]string{b, a}) }

// CutOneWay is Cut in one direction.
func (n *Net) CutOneWay(from, to string) { n.setPartitioned(true, [2]string{from, to}) }

// Heal undoes Cut and CutOneWay between a and b.
func (n *Net) Heal(a, b string) { n.setPartitioned(false, [2]string{a, b}, [2]string{b, a}) }

// HealAll heals all partitions.
func (n *Net) HealAll() {
	n.mu.Lock()
	pairs := slices.Collect(maps.Keys(n.links))
	n.mu.Unlock()
	n.setPartitioned(false, pairs...)
}

// Isolate partitions ip from all currently known hosts.
func (n *Net) Isolate(ip string) { n.Partition([]string{ip}) }

// Partition separates the hosts in group from all other known hosts.
func (n *Net) Partition(group []string) {
	n.mu.Lock()
	var pairs [][2]string
	for _, a := range group {
		for b := range n.hosts {
			if !slices.Contains(group, b) {
				pairs = append(pairs, [2]string{a, b}, [2]string{b, a})
			}
		}
	}
	n.mu.Unlock()
	n.setPartitioned(true, pairs...)
}

func (n *Net) setPartitioned(partitioned bool, pairs ...[2]string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, p := range pairs {
		n.link(p[0], p[1]).partitioned = partitioned
	}
	n.resume()
}

// Freeze stops a host's sockets until Thaw, as if its process were paused. The host cannot send,
// receive, read or accept. Its goroutines keep running, so socket deadlines still expire. Packets
// from the host are lost, and packets to it are queued. A dial to it succeeds, because a kernel
// completes that without the process.
func (n *Net) Freeze(ip string) { n.setFrozen(ip, true) }

// Thaw resumes a frozen host.
func (n *Net) Thaw(ip string) { n.setFrozen(ip, false) }

func (n *Net) setFrozen(ip string, frozen bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.host(ip).frozen = frozen
	n.resume()
}

// CloseHost simulates a crash of the host's process. Its sockets close and its pending dials fail.
// Data that it has written still arrives, followed by a reset. The host can then listen again, as a
// restarted process would.
func (n *Net) CloseHost(ip string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := n.host(ip)
	h.instance++
	h.frozen = false // the kernel sends resets even if the process was paused
	for _, l := range h.listeners {
		l.shut()
	}
	for _, p := range h.packets {
		p.shut()
	}
	for _, id := range slices.Sorted(maps.Keys(n.streams)) {
		for _, c := range n.streams[id].ends {
			if c.host == h {
				c.shut(markReset)
			}
		}
	}
	n.resume()
}

// LimitSockets simulates a file descriptor limit. While the host's socket count is at or above
// most, it can neither dial nor accept. 0 removes the limit.
func (n *Net) LimitSockets(ip string, most int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.host(ip).most = most
}

// full reports whether h has reached its socket limit. The caller holds Net.mu.
func (h *host) full() bool {
	if h.most == 0 {
		return false
	}
	open := h.open()
	for _, l := range h.listeners {
		open -= len(l.backlog) // these belong to the kernel until they are accepted
	}
	return open >= h.most
}

// Open returns the number of a host's open listeners, packet sockets and stream ends.
func (n *Net) Open(ip string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.host(ip).open()
}

func (h *host) open() int {
	count := len(h.listeners) + len(h.packets)
	for _, s := range h.net.streams {
		for _, c := range s.ends {
			if c.host == h && !c.closed {
				count++
			}
		}
	}
	return count
}

// Action determines what the network does with bytes written to a stream.
type Action int

const (
	Deliver Action = iota
	Lose           // drop the bytes and all later bytes in this direction
	Reset          // drop the bytes, and reset both ends after earlier data has arrived
)

// Write describes one Write call on a stream.
type Write struct {
	Stream   uint64 // the stream's sequence number in the network
	From, To string // hosts
	Dialer   bool   // the writer is the side that dialed
	Kind     wire.Kind
	Offset   int // bytes previously written in this direction
	Data     []byte
}

// Tap calls f for every Write to a stream, on the writer's goroutine. f returns how many leading
// bytes to deliver, and what to do with the rest. With Deliver, the number is ignored. f may call
// the Net's methods and must not keep Data. A nil f removes the tap.
func (n *Net) Tap(f func(Write) (deliver int, action Action)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.tap = f
}

// TapPackets calls f with every packet that is sent, even if it is lost. f must not block, keep
// data or call the Net's methods. A nil f removes the callback.
func (n *Net) TapPackets(f func(from, to *net.UDPAddr, data []byte)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.packetTap = f
}

// Loss is a scheduled one-time loss of stream data.
type Loss struct {
	from, to string
	dialer   bool // applies to writes by the dialing side
	kind     wire.Kind
	left     int
	done     chan struct{}
}

// appliesTo reports whether w matches l's direction and stream kind.
func (l *Loss) appliesTo(w Write) bool {
	sameDirection := l.from == w.From && l.to == w.To && l.dialer == w.Dialer
	return sameDirection && (l.kind == 0 || l.kind == w.Kind)
}

// Done is closed when the bytes have been lost.
func (l *Loss) Done() <-chan struct{} { return l.done }

// LoseReplies schedules a one-time loss of reply data. It applies to writes by host from, on
// streams of the given kind (0 for any) that were dialed by host to. The first after bytes still
// get through, including mux's Welcome. The rest is dropped, and the stream is reset.
func (n *Net) LoseReplies(from, to string, kind wire.Kind, after int) *Loss {
	return n.lose(&Loss{from: from, to: to, kind: kind, left: after})
}

// LoseRequests is like LoseReplies, but for streams dialed by host from.
func (n *Net) LoseRequests(from, to string, kind wire.Kind, after int) *Loss {
	return n.lose(&Loss{from: from, to: to, kind: kind, left: after, dialer: true})
}

func (n *Net) lose(l *Loss) *Loss {
	l.done = make(chan struct{})
	n.mu.Lock()
	defer n.mu.Unlock()
	n.losses = append(n.losses, l)
	return l
}

// actionFor decides what the network does with a write. It checks the scheduled losses in order,
// and if none fires, calls the tap without holding n.mu.
func (n *Net) actionFor(w Write) (int, Action) {
	n.mu.Lock()
	tap := n.tap
	for i, l := range n.losses {
		if !l.appliesTo(w) {
			continue
		}
		if len(w.Data) <= l.left {
			l.left -= len(w.Data)
			continue
		}
		n.losses = slices.Delete(n.losses, i, i+1)
		close(l.done)
		n.mu.Unlock()
		return l.left, Reset
	}
	n.mu.Unlock()
	if tap == nil {
		return len(w.Data), Deliver
	}
	return tap(w)
}
