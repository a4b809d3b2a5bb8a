package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"runtime/pprof"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/transport/mux"
)

// leakScope lists the resources that must be released when a test's clusters have stopped.
type leakScope struct {
	dirs  []string // no file below them may be open
	ports []string // addresses; no socket of this process may use their ports
}

// add registers the port and the directory of c.
func (scope *leakScope) add(c distlock.Config) {
	scope.ports = append(scope.ports, c.Bind)
	if c.DataDir != "" {
		scope.dirs = append(scope.dirs, c.DataDir)
	}
}

// leavesNothing runs use. It then waits until all goroutines started by use have ended and all
// registered resources are released. An inherited pprof label identifies the goroutines, so tests
// may run in parallel.
func leavesNothing(t *testing.T, use func(scope *leakScope)) {
	t.Helper()
	var scope leakScope
	pprof.Do(t.Context(), pprof.Labels("test", t.Name()), func(context.Context) { use(&scope) })
	if len(scope.ports) == 0 && !t.Failed() {
		t.Fatal("this test names no port: it would see nothing")
	}
	deadline := time.Now().Add(timeLimit(t, 10*time.Second))
	for {
		left := labelled(t)
		if virtualNetworkOf(t) == nil { // virtual checks the simulated sockets
			left = append(left, openSockets(t, scope.ports)...)
		}
		for _, dir := range scope.dirs {
			left = append(left, openFiles(t, dir)...)
		}
		if len(left) == 0 {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("left behind:\n%s", strings.Join(left, "\n"))
		}
		waitABit(t.Context())
	}
}

// labelled returns the stacks of the goroutines with t's label.
func labelled(t *testing.T) []string {
	var b bytes.Buffer
	if err := pprof.Lookup("goroutine").WriteTo(&b, 1); err != nil {
		t.Fatal(err)
	}
	var found []string
	for stack := range strings.SplitSeq(b.String(), "\n\n") {
		if strings.Contains(stack, fmt.Sprintf("%q:%q", "test", t.Name())) {
			found = append(found, stack)
		}
	}
	return found
}

// ownSocket is one of this process's sockets.
type ownSocket struct {
	Net           string // tcp or udp
	Local, Remote int    // ports
	Listens       bool
}

func portOf(t testing.TB, addr string) int {
	t.Helper()
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	n, err := strconv.Atoi(port)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// wantFree checks that the TCP and UDP ports of addr are free.
func wantFree(t *testing.T, addr string) {
	t.Helper()
	l, p, err := mux.System().Listen(addr)
	if err != nil {
		t.Errorf("the port is not free: %v", err)
		return
	}
	l.Close()
	p.Close()
}

// countingNetwork wraps the system's network and counts open sockets. It works without /proc.
type countingNetwork struct {
	mux.Network
	mu                         sync.Mutex // guards the counts
	listens                    int        // successful calls of Listen
	listeners, packets, dialed int        // open now
}

func newCountingNetwork() *countingNetwork { return &countingNetwork{Network: mux.System()} }

func (n *countingNetwork) add(listeners, packets, dialed int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners += listeners
	n.packets += packets
	n.dialed += dialed
}

func (n *countingNetwork) counts() (listens, listeners, packets, dialed int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.listens, n.listeners, n.packets, n.dialed
}

func (n *countingNetwork) Listen(bind string) (net.Listener, net.PacketConn, error) {
	l, p, err := n.Network.Listen(bind)
	if err != nil {
		return nil, nil, err
	}
	n.mu.Lock()
	n.listens++
	n.mu.Unlock()
	n.add(1, 1, 0)
	return &countedListener{l, counted{n: func() { n.add(-1, 0, 0) }}}, &countedPackets{p, counted{n: func() { n.add(0, -1, 0) }}}, nil
}

func (n *countingNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := n.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	n.add(0, 0, 1)
	return &countedConn{c, counted{n: func() { n.add(0, 0, -1) }}}, nil
}

type counted struct {
	once sync.Once
	n    func()
}

type countedListener struct {
	net.Listener
	counted
}

type countedPackets struct {
	net.PacketConn
	counted
}

type countedConn struct {
	net.Conn
	counted
}

func (c *countedListener) Close() error { c.once.Do(c.n); return c.Listener.Close() }
func (c *countedPackets) Close() error  { c.once.Do(c.n); return c.PacketConn.Close() }
func (c *countedConn) Close() error     { c.once.Do(c.n); return c.Conn.Close() }

// closesQuickly closes c and checks that this takes at most a few seconds, if t can measure time.
func closesQuickly(t *testing.T, c *distlock.Cluster) {
	t.Helper()
	limit := timeLimit(t, 10*time.Second)
	closed := make(chan struct{})
	began := time.Now()
	go func() {
		defer close(closed)
		c.Close()
	}()
	select {
	case <-closed:
	case <-time.After(limit):
		t.Fatalf("Close has not returned after %s", limit)
	}
	if took := time.Since(began); took > limit/2 {
		t.Logf("Close took %s", took)
	}
	select {
	case <-c.Done():
	default:
		t.Error("Done is open after Close")
	}
	if !errors.Is(c.Err(), distlock.ErrClosed) {
		t.Errorf("Err after Close: %v", c.Err())
	}
}
