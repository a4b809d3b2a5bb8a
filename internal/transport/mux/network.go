package mux

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"time"
)

// Network opens streams and packet sockets. Tests in virtual time use an in-memory Network.
type Network interface {
	// Listen opens a TCP listener and a UDP socket on the same host:port. Port 0 picks a port that is
	// free for both.
	Listen(bind string) (net.Listener, net.PacketConn, error)
	// Dial opens a stream. ctx only bounds the dial, not the stream's lifetime.
	Dial(ctx context.Context, addr string) (net.Conn, error)
	// Hold occupies one file descriptor until the result is closed.
	Hold() (io.Closer, error)
}

// maxPortAttempts is how many ports Listen tries while looking for one that is free for both TCP
// and UDP. Hyper-V reserves UDP-only ranges of 100 ports, often several in a row, and Windows
// assigns TCP ports in ascending order, so we need enough attempts to get past all those ranges.
const maxPortAttempts = 2000

// keepAlive detects dead peers on streams that have no deadline, such as those served by Raft's
// handlers (docs/contributing/hazards.md, row 19). The kernel measures these times in whole
// seconds.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 5 * time.Second, Count: 3}

// System returns the machine's network. Its streams use TCP keepalive and, as always in Go,
// TCP_NODELAY.
func System() Network {
	lc := net.ListenConfig{KeepAliveConfig: keepAlive, Control: deferAccept}
	return system{
		listen:       func(addr string) (net.Listener, error) { return lc.Listen(context.Background(), "tcp", addr) },
		listenPacket: func(addr string) (net.PacketConn, error) { return net.ListenPacket("udp", addr) },
	}
}

type system struct { // tests replace the functions to simulate ports in use
	listen       func(addr string) (net.Listener, error)
	listenPacket func(addr string) (net.PacketConn, error)
}

func (s system) Listen(bind string) (net.Listener, net.PacketConn, error) {
	host, port, err := net.SplitHostPort(bind)
	if err != nil {
		return nil, nil, fmt.Errorf("listen on %q: %w; an address is host:port, for example 127.0.0.1:7950 or :0", bind, err)
	}
	tries := 1
	n, err := strconv.Atoi(port)
	anyPort := port == "" || err == nil && n == 0
	if anyPort {
		tries = maxPortAttempts
	}
	// Bind TCP first, because TCP ports are more likely to be in use.
	for try := 1; ; try++ {
		l, err := s.listen(net.JoinHostPort(host, port))
		if err != nil {
			return nil, nil, explainListen(bind, err)
		}
		got := strconv.Itoa(l.Addr().(*net.TCPAddr).Port)
		p, err := s.listenPacket(net.JoinHostPort(host, got))
		if err == nil {
			return l, p, nil
		}
		l.Close()
		anotherPortHelps := AddressInUse(err) || portForbidden(err)
		if !anotherPortHelps || try == tries {
			return nil, nil, explainListen(bind, err)
		}
	}
}

func (system) Dial(ctx context.Context, addr string) (net.Conn, error) {
	d := net.Dialer{KeepAliveConfig: keepAlive}
	return d.DialContext(ctx, "tcp", addr)
}

func (system) Hold() (io.Closer, error) { return os.Open(os.DevNull) }

// explainListen adds advice for the user to err.
func explainListen(bind string, err error) error {
	switch {
	case AddressInUse(err):
		return fmt.Errorf("listen on %s: %w: another process of this service may already be running here; set a different Bind, or use port 0 to pick a free port, and list that process in Peers to form a cluster with it", bind, err)
	case addressNotLocal(err):
		return fmt.Errorf("listen on %s: %w: no interface on this machine has that address; set Bind to a local address (and Advertise to the one peers use)", bind, err)
	case portForbidden(err):
		return fmt.Errorf("listen on %s: %w: this user may not use that port, or the system has reserved it; set Bind to another port above 1023, or port 0", bind, err)
	}
	return fmt.Errorf("listen on %s: %w", bind, err)
}
