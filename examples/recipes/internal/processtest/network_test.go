//go:build long && unix

package processtest

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/transport/mux"
)

// stallingNetwork is the machine's network behind a proxy that can stall. As in a real outage,
// streams deliver their data late and packets are lost.
type stallingNetwork struct {
	mux.Network
	resumesAt atomic.Int64 // in Unix nanoseconds
}

func (n *stallingNetwork) stallUntil(end time.Time) { n.resumesAt.Store(end.UnixNano()) }

// left returns the rest of the current stall, which is negative if there is none.
func (n *stallingNetwork) left() time.Duration { return time.Until(time.Unix(0, n.resumesAt.Load())) }

func (n *stallingNetwork) Listen(bind string) (net.Listener, net.PacketConn, error) {
	streams, packets, err := n.Network.Listen(bind)
	if err != nil {
		return nil, nil, err
	}
	return stallingListener{streams, n}, lossyPacketConn{packets, n}, nil
}

func (n *stallingNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if !sleep(ctx, n.left()) {
		return nil, ctx.Err()
	}
	conn, err := n.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return n.proxy(conn), nil
}

// proxy relays socket through a pipe, so that the caller's deadlines still work during a stall.
func (n *stallingNetwork) proxy(socket net.Conn) net.Conn {
	near, far := net.Pipe()
	relay := func(to, from net.Conn) { // exits when either side closes
		_, _ = io.Copy(to, stallingReader{from, n})
		to.Close()
	}
	go relay(socket, far)
	go relay(far, socket)
	return proxiedConn{near, socket}
}

type proxiedConn struct {
	net.Conn
	socket net.Conn
}

func (c proxiedConn) LocalAddr() net.Addr  { return c.socket.LocalAddr() }
func (c proxiedConn) RemoteAddr() net.Addr { return c.socket.RemoteAddr() }

type stallingReader struct {
	from    io.Reader
	network *stallingNetwork
}

func (r stallingReader) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	time.Sleep(r.network.left())
	return n, err
}

type stallingListener struct {
	net.Listener
	network *stallingNetwork
}

func (l stallingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.network.proxy(conn), nil
}

type lossyPacketConn struct {
	net.PacketConn
	network *stallingNetwork
}

func (c lossyPacketConn) ReadFrom(p []byte) (int, net.Addr, error) {
	for {
		n, from, err := c.PacketConn.ReadFrom(p)
		if err != nil || c.network.left() <= 0 {
			return n, from, err
		}
	}
}

func (c lossyPacketConn) WriteTo(p []byte, to net.Addr) (int, error) {
	if c.network.left() > 0 {
		return len(p), nil
	}
	return c.PacketConn.WriteTo(p, to)
}

// sleep waits for d, and reports whether ctx is still live.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
