package mux

import (
	"net"
	"syscall"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// The library shares the Go scheduler with its application. If the application has many CPU-bound
// goroutines, it can take a long time for every runnable goroutine to run once. We call that time
// the run-queue latency. How long a goroutine waits for a CPU depends on what woke it:
//
//   - After network I/O, a yield or a slow system call, it goes to the back of the global run
//     queue, and waits for the full run-queue latency.
//   - After a channel operation or a timer, it runs next on its P. If another goroutine is woken on
//     that P first, it moves to the back of the P's local queue, and waits for at most the
//     run-queue latency.
//
// This describes runtime/proc.go in Go 1.27, and only performance depends on it. A lock request or
// renewal waits for the network four times: at the leader, at a follower, at the leader again, and
// at the caller. Up to two more waits can precede these, because Raft keeps only one request in
// flight per follower. After a leader is killed, it takes 17 such waits to complete the first
// renewal. Count the waits before adding a goroutine, a yield or a round trip to any of these
// paths.
//
// To avoid that latency, readers don't block on the network while this process is busy
// (base.Lag.IsBusy). Instead they alternate between sleeping briefly and polling their socket until
// it has input, and then read with the usual deadline. This isn't implemented on Windows.
//
// Simulations have no run queue, so only "make bench PART=overload" shows the benefit of polling.

const (
	// pollsPerRunQueueLatency is how many times a reader polls its socket in the time it takes every
	// runnable goroutine to run once.
	pollsPerRunQueueLatency = 32
	// maxPolling limits how many readers poll their sockets at a time, since a leader may have
	// thousands of readers. If they all polled, they would waste CPU, and overflow a P's 256-slot
	// local run queue into the global one.
	maxPolling = 64
)

// polledConn is a Conn's raw stream on a real network. Its Read polls while the process is busy.
type polledConn struct {
	net.Conn
	socket syscall.RawConn
	stream *Conn
}

// use sets c's raw stream, wrapping it for polling if it has a socket.
func (c *Conn) use(raw net.Conn) {
	if socket := socketOf(raw); socket != nil {
		raw = &polledConn{Conn: raw, socket: socket, stream: c}
	}
	c.Conn, c.raw = raw, raw
}

// socketOf returns the socket of a stream or a listener, or nil if it has none.
func socketOf(endpoint any) syscall.RawConn {
	conn, ok := endpoint.(syscall.Conn)
	if !ok {
		return nil
	}
	socket, _ := conn.SyscallConn() // nil on error
	return socket
}

func (p *polledConn) Read(b []byte) (int, error) {
	if m := p.stream.mux; m.cfg.Lag.IsBusy() {
		if m.polling.Add(1) <= maxPolling || p.stream.isCritical() {
			m.pollWhileBusy(p.mustWait)
		}
		m.polling.Add(-1)
	}
	return p.Conn.Read(b)
}

// mustWait reports whether a read would block.
func (p *polledConn) mustWait() (blocks bool) {
	// If the stream is closed or its deadline has passed, the callback isn't run. We then return
	// false, and the real read reports the error.
	_ = p.socket.Read(func(fd uintptr) (done bool) {
		blocks = lacksInput(fd)
		return true
	})
	return blocks
}

// isCritical reports whether c is exempt from the maxPolling limit. Raft streams are exempt because
// every lock in the cluster depends on them. Outgoing streams are exempt because this process's own
// locks depend on one of them. Both groups are small.
func (c *Conn) isCritical() bool {
	c.mux.mu.Lock()
	defer c.mux.mu.Unlock()
	return c.kind == wire.KindRaft || !c.incoming
}

// acceptNext accepts the next connection. While the process is busy, it polls the listener instead
// of blocking, because a goroutine woken by the network goes to the back of the run queue.
func (m *Mux) acceptNext() (net.Conn, error) {
	if socket := socketOf(m.cfg.Listener); socket != nil {
		m.pollWhileBusy(func() (blocks bool) {
			// If the listener is closed, the callback isn't run, and Accept reports the error.
			_ = socket.Control(func(fd uintptr) { blocks = lacksInput(fd) })
			return blocks
		})
	}
	return m.cfg.Listener.Accept()
}

// pollWhileBusy sleeps in short intervals until the callback reports that the socket would no
// longer block, or this process is no longer overloaded.
func (m *Mux) pollWhileBusy(mustWait func() bool) {
	for m.cfg.Lag.IsBusy() && mustWait() {
		pause := min(m.cfg.Lag.RunQueueLatency()/pollsPerRunQueueLatency, base.RoundTrip)
		time.Sleep(pause) //nolint:forbidigo // a timer must wake the reader; mustWait notices a Close
	}
}
