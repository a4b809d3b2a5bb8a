package mux

import (
	"net"
	"testing"
	"time"
)

// A connection does not reach this process until its dialer sends data.
func TestSilentConnectionsStayInTheKernel(t *testing.T) {
	l, p, err := System().Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	defer l.Close()
	for _, say := range []string{"", "hello"} { // the second overtakes the first
		c, err := net.DialTimeout("tcp", l.Addr().String(), time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Write([]byte(say)); err != nil {
			t.Fatal(err)
		}
	}
	c, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	got := make([]byte, 5)
	if err := c.SetReadDeadline(time.Now().Add(30 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if n, err := c.Read(got); err != nil || string(got[:n]) != "hello" {
		t.Errorf("got %q, %v, want \"hello\", nil", got[:n], err)
	}
}
