//go:build linux

package main

import (
	"errors"
	"net"
	"os"
	"slices"
	"testing"
	"time"
)

// TestMain lets the test binary act as the delay line.
func TestMain(m *testing.M) {
	if slices.Equal(os.Args[1:], []string{"delay-line"}) {
		main()
		return
	}
	m.Run()
}

// A reset or an ICMP error would tell the peers about a dead machine, and shorten its failover.
func TestDisconnectedHostIsSilent(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("network namespaces need root")
	}
	var n network
	defer n.close()
	if err := n.open(0); err != nil {
		t.Fatal(err)
	}
	addr := hostIP(0).String() + ":5000"
	dial := func(timeout time.Duration) (conn net.Conn, err error) {
		err = n.namespaces[clientHost].run(func() error {
			conn, err = net.DialTimeout("tcp", addr, timeout)
			return err
		})
		return conn, err
	}
	var listener net.Listener
	err := n.namespaces[0].run(func() (err error) {
		listener, err = net.Listen("tcp", addr)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	conn, err := dial(time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	if err := n.disconnect(0); err != nil {
		t.Fatal(err)
	}
	listener.Close() // resets the connection, which was never accepted

	const silence = 300 * time.Millisecond
	_, err = conn.Write([]byte("hello"))
	if err := errors.Join(err, conn.SetReadDeadline(time.Now().Add(silence))); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Read(make([]byte, 1)); !os.IsTimeout(err) {
		t.Errorf("Read: got %v, want a timeout", err)
	}
	if _, err := dial(silence); !os.IsTimeout(err) {
		t.Errorf("Dial: got %v, want a timeout", err)
	}
}
