package mux

import (
	"context"
	"io"
	"net"
	"sync"

	"github.com/godistlock/distlock/internal/wire"
)

// The application may exhaust the process's file descriptors and grab each one that frees up. Open
// streams keep working, but after a leader change the session needs a new stream, or it loses its
// locks. The Mux therefore keeps a few descriptors in reserve, and releases one to retry a dial
// that failed for lack of them. Only RPC streams may use the reserve, because Raft and gossip can
// carry on without this process.

// reserveSize is the number of spare file descriptors. It is enough for the stream that carries
// this process's lock session, the stream on which it receives events, and the parallel dials that
// it makes while looking for the leader.
const reserveSize = 8

// reserve holds spare file descriptors.
type reserve struct {
	hold func() (io.Closer, error) // occupies one descriptor; nil disables the reserve

	mu     sync.Mutex // guards the fields below
	held   []io.Closer
	closed bool
}

// fill acquires descriptors until the reserve is full or none are available. It is called right
// after a stream closes, to claim that descriptor before the application does.
func (r *reserve) fill() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for r.hold != nil && !r.closed && len(r.held) < reserveSize {
		descriptor, err := r.hold()
		if err != nil {
			return
		}
		r.held = append(r.held, descriptor)
	}
}

// tryFree releases one reserved descriptor, and reports whether there was one.
func (r *reserve) tryFree() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.held) == 0 {
		return false
	}
	r.held[0].Close()
	r.held = r.held[1:]
	return true
}

func (r *reserve) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, descriptor := range r.held {
		descriptor.Close()
	}
	r.held = nil
	r.closed = true
}

// connect opens a raw stream, using a reserved descriptor if necessary.
func (m *Mux) connect(ctx context.Context, addr string, kind wire.Kind) (net.Conn, error) {
	raw, err := m.cfg.Dial(ctx, addr)
	if OutOfFiles(err) && kind == wire.KindCall && m.reserve.tryFree() {
		defer m.reserve.fill()
		return m.cfg.Dial(ctx, addr)
	}
	return raw, err
}

// Full returns an error if the process is out of file descriptors, not counting the Mux's spare
// ones. It first tries to replace any spares that have been used.
func (m *Mux) Full() error {
	if m.cfg.Hold == nil {
		return nil
	}
	m.reserve.fill()
	descriptor, err := m.cfg.Hold()
	switch {
	case err == nil:
		return descriptor.Close()
	case OutOfFiles(err):
		return err
	}
	return nil
}
