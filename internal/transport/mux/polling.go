package mux

import (
	"net"
	"syscall"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// A goroutine that the network wakes goes to the end of Go's global run queue. In a busy process,
// each message then waits until all of the application's goroutines have run once. A goroutine
// that a timer wakes runs next, or at worst after those that already wait for the same processor.
//
// So while this process is busy, a reader does not wait for the network. It sleeps for a moment and
// looks at its socket, until there is input. A read then follows, with its usual deadline.
// docs/contributing/scheduling.md has the details.

const (
	// pollsPerLap is how often a reader looks at its socket during one lap of the run queue.
	pollsPerLap = 32
	// maxPolling bounds the readers that poll, because a leader may have thousands. They would waste
	// processor time, and overflow the 256 places of a processor's queue into the global one.
	maxPolling = 64
)

// polledConn is the raw stream of a Conn on a real network.
type polledConn struct {
	net.Conn
	socket syscall.RawConn
	stream *Conn
}

// use makes raw the raw stream of c.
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
	socket, _ := conn.SyscallConn() // nil after an error
	return socket
}

func (p *polledConn) Read(b []byte) (int, error) {
	if m := p.stream.mux; m.cfg.Lag.IsBusy() {
		if m.polling.Add(1) <= maxPolling || p.stream.isVital() {
			m.pollWhileBusy(p.mustWait)
		}
		m.polling.Add(-1)
	}
	return p.Conn.Read(b)
}

// mustWait reports whether a read would block.
func (p *polledConn) mustWait() (blocks bool) {
	// After Close or the deadline, the function is not called, and the read reports the error.
	_ = p.socket.Read(func(fd uintptr) (done bool) {
		blocks = lacksInput(fd)
		return true
	})
	return blocks
}

// isVital reports whether c polls regardless of maxPolling. All locks wait for Raft's streams, and
// all locks of this process for a stream that it has dialed. Both are few.
func (c *Conn) isVital() bool {
	c.mux.mu.Lock()
	defer c.mux.mu.Unlock()
	return c.kind == wire.KindRaft || !c.incoming
}

// acceptNext is the listener's Accept, but polls like a reader.
func (m *Mux) acceptNext() (net.Conn, error) {
	if socket := socketOf(m.cfg.Listener); socket != nil {
		m.pollWhileBusy(func() (blocks bool) {
			_ = socket.Control(func(fd uintptr) { blocks = lacksInput(fd) }) // as in mustWait
			return blocks
		})
	}
	return m.cfg.Listener.Accept()
}

// pollWhileBusy returns when mustWait is false, or when this process is not busy.
func (m *Mux) pollWhileBusy(mustWait func() bool) {
	for m.cfg.Lag.IsBusy() && mustWait() {
		pause := min(m.cfg.Lag.LapTime()/pollsPerLap, base.RoundTrip)
		time.Sleep(pause) //nolint:forbidigo // a timer must wake the reader; mustWait notices a Close
	}
}
