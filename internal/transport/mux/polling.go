package mux

import (
	"net"
	"syscall"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// The library shares Go's scheduler with its application. If that computes in many goroutines, it
// takes long until all runnable goroutines have run once. That time is a lap of the run queue. How
// many laps a goroutine waits for a processor depends on what has woken it:
//
//   - After the network, a yield or a slow system call, it goes to the end of the global queue.
//     That costs one lap.
//   - After a channel or a timer, it runs next on its processor. If another goroutine is woken
//     there first, it goes to the end of that processor's queue, which costs at most one lap.
//
// This is how runtime/proc.go of Go 1.26 works, and only speed depends on it. A lock or a renewal
// waits for the network four times: at the leader, at a follower, at the leader again, and at the
// caller. Up to two more waits come first, because Raft has only one request in flight for each
// follower. After a leader is killed, 17 such waits pass until the first renewal. So count the laps
// before you add a goroutine, a yield or a round trip to one of these paths.
//
// While this process is busy (base.Lag.IsBusy), a reader therefore does not wait for the network.
// It sleeps for a moment and looks at its socket, until there is input. A read then follows, with
// its usual deadline. Windows lacks this.
//
// A simulation has no run queue, so only "make bench-overload" shows what polling gains.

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
