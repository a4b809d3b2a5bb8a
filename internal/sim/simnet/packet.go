package simnet

import (
	"net"
	"os"
	"syscall"
	"time"
)

type packet struct {
	from *net.UDPAddr
	data []byte
}

// packetConn is a host's UDP port.
type packetConn struct {
	host    *host
	addr    *net.UDPAddr
	queue   []packet // guarded by Net.mu, like the fields below
	closed  bool
	changed signal
	read    deadline
}

func (p *packetConn) LocalAddr() net.Addr { return p.addr }

func (p *packetConn) fail(op string, err error) error {
	return &net.OpError{Op: op, Net: "udp", Source: p.addr, Err: err}
}

// WriteTo never blocks. It reports success even if the packet is lost.
func (p *packetConn) WriteTo(b []byte, addr net.Addr) (int, error) {
	to, ok := addr.(*net.UDPAddr)
	if !ok {
		return 0, p.fail("write", syscall.EINVAL)
	}
	n := p.host.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if p.closed {
		return 0, p.fail("write", net.ErrClosed)
	}
	if len(b) > maxPacket {
		return 0, p.fail("write", syscall.EMSGSIZE)
	}
	if n.packetTap != nil {
		n.packetTap(p.addr, to, b)
	}
	receiver := to.IP.String()
	n.record(p.host.ip, receiver, b)
	l := n.link(p.host.ip, receiver)
	lost := l.loss > 0 && l.rng.Float64() < l.loss
	if lost || l.partitioned || p.host.frozen {
		return len(b), nil
	}
	pkt := packet{p.addr, append([]byte(nil), b...)}
	arrive := func() {
		h := n.hosts[receiver]
		if h == nil {
			return
		}
		target := h.packets[to.Port]
		if !l.partitioned && target != nil && len(target.queue) < packetQueue {
			target.queue = append(target.queue, pkt)
			target.changed.raise()
		}
	}
	wait := l.sampleInput(n.hosts[receiver])
	if wait <= 0 {
		arrive()
		return len(b), nil
	}
	time.AfterFunc(wait, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		arrive()
	})
	return len(b), nil
}

// ReadFrom reads one packet and truncates it if b is too short.
func (p *packetConn) ReadFrom(b []byte) (int, net.Addr, error) {
	n := p.host.net
	for {
		n.mu.Lock()
		switch {
		case p.closed:
			n.mu.Unlock()
			return 0, nil, p.fail("read", net.ErrClosed)
		case p.read.isExpired():
			n.mu.Unlock()
			return 0, nil, p.fail("read", os.ErrDeadlineExceeded)
		case len(p.queue) > 0 && !p.host.frozen:
			pkt := p.queue[0]
			p.queue = p.queue[1:]
			n.mu.Unlock()
			return copy(b, pkt.data), pkt.from, nil
		}
		wait := p.changed.wait()
		n.mu.Unlock()
		select {
		case <-wait:
		case <-p.read.wait():
		}
	}
}

func (p *packetConn) Close() error {
	p.host.net.mu.Lock()
	defer p.host.net.mu.Unlock()
	if p.closed {
		return p.fail("close", net.ErrClosed)
	}
	p.shut()
	return nil
}

func (p *packetConn) shut() {
	p.closed = true
	delete(p.host.packets, p.addr.Port)
	p.queue = nil
	p.read.set(time.Time{})
	p.changed.raise()
}

func (p *packetConn) SetDeadline(t time.Time) error      { return p.SetReadDeadline(t) }
func (p *packetConn) SetWriteDeadline(t time.Time) error { return nil }

func (p *packetConn) SetReadDeadline(t time.Time) error {
	p.host.net.mu.Lock()
	defer p.host.net.mu.Unlock()
	if p.closed {
		return p.fail("set", net.ErrClosed)
	}
	p.read.set(t)
	return nil
}
