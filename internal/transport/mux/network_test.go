package mux

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
)

func TestListenPicksOnePortForBoth(t *testing.T) {
	l, p, err := System().Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	defer p.Close()
	tcp, udp := l.Addr().(*net.TCPAddr), p.LocalAddr().(*net.UDPAddr)
	if tcp.Port == 0 || tcp.Port != udp.Port {
		t.Fatalf("TCP %v, UDP %v", tcp, udp)
	}
	nc, err := System().Dial(t.Context(), tcp.String())
	if err != nil {
		t.Fatal(err)
	}
	nc.Close()
}

// port is a fake TCP listener. Other processes could take a real port at any time.
type port struct {
	net.Listener
	number int
	open   *int
}

func (p port) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: p.number} }
func (p port) Close() error   { *p.open--; return nil }

func bindError(errno syscall.Errno) error {
	return &net.OpError{Op: "listen", Err: os.NewSyscallError("bind", errno)}
}

func TestListenTriesAnotherPort(t *testing.T) {
	const firstPort = 50000
	for _, c := range []struct {
		bind      string
		errno     syscall.Errno
		refused   int // UDP ports, from firstPort on
		wantTries int
	}{
		{"127.0.0.1:0", syscall.EADDRINUSE, 0, 1},
		{"127.0.0.1:0", syscall.EADDRINUSE, 3, 4},
		{"127.0.0.1:", syscall.EADDRINUSE, 3, 4},
		{"127.0.0.1:0", syscall.EACCES, 3, 4},
		{"127.0.0.1:0", 10013, 1000, 1001}, // Hyper-V has reserved ten ranges in a row
		{"127.0.0.1:0", syscall.EADDRINUSE, maxPortAttempts, maxPortAttempts},
		{"127.0.0.1:0", syscall.EMFILE, 3, 1},
		{"127.0.0.1:50000", syscall.EADDRINUSE, 3, 1},
		{"127.0.0.1:50000", syscall.EACCES, 3, 1},
	} {
		open, tries := 0, 0
		s := system{
			listen: func(string) (net.Listener, error) {
				open++
				return port{number: firstPort + tries, open: &open}, nil
			},
			listenPacket: func(addr string) (net.PacketConn, error) {
				if addr != fmt.Sprint("127.0.0.1:", firstPort+tries) {
					t.Errorf("%+v: UDP on %s", c, addr)
				}
				if tries++; tries <= c.refused {
					return nil, bindError(c.errno)
				}
				return nil, nil
			},
		}
		wantOpen, wantErr := 1, error(nil)
		if c.wantTries <= c.refused {
			wantOpen, wantErr = 0, c.errno
		}
		if _, _, err := s.Listen(c.bind); !errors.Is(err, wantErr) || tries != c.wantTries || open != wantOpen {
			t.Errorf("%+v: %v after %d tries, %d ports open", c, err, tries, open)
		}
	}
}

// The system has searched all its ports for TCP, so another try would only take time.
func TestListenGivesUpWithoutAPortForTCP(t *testing.T) {
	tries := 0
	s := system{listen: func(string) (net.Listener, error) { tries++; return nil, bindError(syscall.EADDRINUSE) }}
	if _, _, err := s.Listen("127.0.0.1:0"); !errors.Is(err, syscall.EADDRINUSE) || tries != 1 {
		t.Errorf("%v after %d tries", err, tries)
	}
}

func TestListenSaysWhatToDo(t *testing.T) {
	l, p, err := System().Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	defer p.Close()
	addr := l.Addr().String()
	tests := map[string][]string{
		addr:             {addr, "another process", "port 0", "a different Bind"},
		"203.0.113.77:0": {"203.0.113.77:0", "no interface", "Bind"},
		"nonsense":       {`"nonsense"`, "host:port"},
	}
	for bind, want := range tests {
		_, _, err := System().Listen(bind)
		if err == nil {
			t.Fatalf("listen on %s succeeded", bind)
		}
		for _, w := range want {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("listen on %s: %q lacks %q", bind, err, w)
			}
		}
	}
}

func TestSystemDialHonoursItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := System().Dial(ctx, "127.0.0.1:1"); err == nil {
		t.Error("dialed")
	}
}
