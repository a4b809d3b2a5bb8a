package peers

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/godistlock/distlock/internal/transport/rpc"
)

// lateHandler is a placeholder that serves a connection until the real handler is known. It has
// nothing to handle in the meantime, because the other side only sends replies to our calls.
type lateHandler struct {
	h atomic.Pointer[rpc.Handler]

	mu     sync.Mutex // guards closed, and makes checking it atomic with setting the handler
	closed bool
}

var _ rpc.Handler = (*lateHandler)(nil)

// setHandler makes h the handler of c.
func (l *lateHandler) setHandler(c *rpc.Conn, h rpc.Handler) {
	l.mu.Lock()
	l.h.Store(&h)
	closed := l.closed
	l.mu.Unlock()
	if closed {
		h.Closed(c)
	}
}

// Call implements rpc.Handler.
func (l *lateHandler) Call(ctx context.Context, c *rpc.Conn, kind uint8, body []byte) ([]byte, error) {
	if h := l.h.Load(); h != nil {
		return (*h).Call(ctx, c, kind, body)
	}
	return nil, ErrNoCalls
}

// Message implements rpc.Handler.
func (l *lateHandler) Message(c *rpc.Conn, kind uint8, body []byte) {
	if h := l.h.Load(); h != nil {
		(*h).Message(c, kind, body)
	}
}

// Closed implements rpc.Handler.
func (l *lateHandler) Closed(c *rpc.Conn) {
	l.mu.Lock()
	l.closed = true
	h := l.h.Load()
	l.mu.Unlock()
	if h != nil {
		(*h).Closed(c)
	}
}
