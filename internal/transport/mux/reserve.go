package mux

import (
	"context"
	"io"
	"net"
	"sync"

	"github.com/godistlock/distlock/internal/wire"
)

// The application may use up the process's file descriptors, and take each one that becomes free.
// The open streams still work, but after a change of the leader the session needs a new one, or its
// locks are lost. So the Mux holds a few descriptors back, and frees one just before a dial that
// would fail. Only streams for calls get them, because Raft and gossip do without this process.

// reserveSize covers the session, the events, and the parallel dials of a search for the leader.
const reserveSize = 8

// reserve holds descriptors back.
type reserve struct {
	hold func() (io.Closer, error) // see Network.Hold; nil for no reserve

	mu     sync.Mutex // guards the fields below
	held   []io.Closer
	closed bool
}

// fill takes descriptors until the reserve is full or none is free. It follows each close of a
// stream at once, before the application takes that descriptor.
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

// tryFree frees one descriptor, if there is one.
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

// connect opens a raw stream, if necessary with a descriptor of the reserve.
func (m *Mux) connect(ctx context.Context, addr string, kind wire.Kind) (net.Conn, error) {
	raw, err := m.cfg.Dial(ctx, addr)
	if OutOfFiles(err) && kind == wire.KindCall && m.reserve.tryFree() {
		defer m.reserve.fill()
		return m.cfg.Dial(ctx, addr)
	}
	return raw, err
}

// Full returns an error if the process has no free descriptor beside the reserve, which it fills
// first.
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
