package mux

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"strconv"
	"syscall"
	"time"
)

// Network opens streams and packet sockets. Tests in virtual time use an in-memory Network.
type Network interface {
	// Listen opens TCP and UDP on the same port of bind (host:port). Port 0 picks one that is free for
	// both.
	Listen(bind string) (net.Listener, net.PacketConn, error)
	// Dial opens a stream; ctx bounds the dialing only.
	Dial(ctx context.Context, addr string) (net.Conn, error)
	// Hold occupies one file descriptor until the result is closed.
	Hold() (io.Closer, error)
}

// portTries limits how many ports Listen tries until one is free for both TCP and UDP.
const portTries = 32

// keepAlive detects a dead peer on streams without a deadline, such as those of Raft's handlers:
// docs/contributing/hazards.md, row 19. The kernel counts these times in whole seconds.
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
		tries = portTries
	}
	for range tries {
		var l net.Listener
		var p net.PacketConn
		l, p, err = s.listenOnce(host, port)
		if err == nil {
			return l, p, nil
		}
		if !inUse(err) {
			break
		}
	}
	return nil, nil, explainListen(bind, err)
}

// listenOnce binds TCP and then UDP, because a TCP port is more often in use.
func (s system) listenOnce(host, port string) (net.Listener, net.PacketConn, error) {
	l, err := s.listen(net.JoinHostPort(host, port))
	if err != nil {
		return nil, nil, err
	}
	got := strconv.Itoa(l.Addr().(*net.TCPAddr).Port)
	p, err := s.listenPacket(net.JoinHostPort(host, got))
	if err != nil {
		l.Close()
		return nil, nil, err
	}
	return l, p, nil
}

func (system) Dial(ctx context.Context, addr string) (net.Conn, error) {
	d := net.Dialer{KeepAliveConfig: keepAlive}
	return d.DialContext(ctx, "tcp", addr)
}

func (system) Hold() (io.Closer, error) { return os.Open(os.DevNull) }

// OutOfFiles reports whether err says that no file descriptor is left.
func OutOfFiles(err error) bool {
	const windows = 4 // ERROR_TOO_MANY_OPEN_FILES
	return isErrno(err, syscall.EMFILE, windows) || isErrno(err, syscall.ENFILE, windows)
}

// explainListen adds advice for the user to err.
func explainListen(bind string, err error) error {
	switch {
	case inUse(err):
		return fmt.Errorf("listen on %s: %w: perhaps another process of this service already runs here; set another Bind, or port 0 to have a free one picked, and name that process in Peers to be in a cluster with it", bind, err)
	case isErrno(err, syscall.EADDRNOTAVAIL, 10049):
		return fmt.Errorf("listen on %s: %w: no interface of this machine has that address; set Bind to one that it has (and Advertise to what peers use)", bind, err)
	case isErrno(err, syscall.EACCES, 10013):
		return fmt.Errorf("listen on %s: %w: this user may not use that port; set a Bind with a port above 1023, or port 0", bind, err)
	}
	return fmt.Errorf("listen on %s: %w", bind, err)
}

func inUse(err error) bool { return isErrno(err, syscall.EADDRINUSE, 10048) }

// isErrno reports whether err has the given error number. Windows needs its own numbers, because
// its system calls never return constants such as syscall.EADDRINUSE.
func isErrno(err error, unix, windows syscall.Errno) bool {
	var errno syscall.Errno
	if !errors.As(err, &errno) {
		return false
	}
	return errno == unix || runtime.GOOS == "windows" && errno == windows
}
