package leader

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/transport/rpc"
	"github.com/godistlock/distlock/internal/wire"
)

// maxSessionsPerConn bounds the sessions that one connection may attach. A process only has one
// session at a time, and rarely replaces it.
const maxSessionsPerConn = 1024

// Conn is the leader's end of a connection from another process. It carries that process's
// session, or its watches. The zero value is ready for use.
type Conn struct {
	// mu guards the fields below. Don't call Term methods while holding it: the Term holds its own
	// mutex when it pushes to a Conn, so that could deadlock.
	mu       sync.Mutex
	conn     *rpc.Conn
	term     *Term     // set by Bind
	boundAt  time.Time // set by Bind
	opsQueue *clientQueue
	sessions []uint64
	watching *stream // set by Watch
}

// InUse reports whether the connection carries a session or a watch.
func (p *Conn) InUse() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.term != nil || p.watching != nil
}

// Bind assigns the connection to term. The peer is notified when the term ends.
func (p *Conn) Bind(c *rpc.Conn, term *Term) error {
	if !p.bindOnce(c, term) {
		return fmt.Errorf("%w: this connection belongs to a term that has ended", ErrNotLeader)
	}
	// Conn.Closed removes the callback that we register here. The callback can't leak, because
	// Conn.Closed only runs after the RPC that called Bind has returned. If Send fails, the peer sees
	// the connection close instead.
	if !term.tryCallOnEnd(p, func() { _ = c.Send(wire.MsgTermEnded, term.endMessage()) }) {
		return ErrNotLeader
	}
	return nil
}

// Call handles CallCloseSession, CallWindow and CallFollowGrant.
func (p *Conn) Call(ctx context.Context, _ *rpc.Conn, kind uint8, body []byte) ([]byte, error) {
	switch kind {
	case wire.CallWindow:
		return p.serveWindow(ctx, body)
	case wire.CallFollowGrant:
		return p.followGrant(ctx, body)
	case wire.CallCloseSession:
		r := wire.NewReader(body)
		id := r.Uint()
		if err := r.End(); err != nil {
			return nil, err
		}
		term := p.Term()
		if term == nil {
			return nil, ErrNotLeader
		}
		return nil, term.closeSession(ctx, id)
	}
	return nil, ErrUnknownMessage
}

// serveWindow handles CallWindow. It waits until the requested total number of operations have left
// this connection's queue, and returns the peer's new flow-control window.
func (p *Conn) serveWindow(ctx context.Context, body []byte) ([]byte, error) {
	r := wire.NewReader(body)
	ops := r.Uint()
	if err := r.End(); err != nil {
		return nil, err
	}
	term, q := p.binding()
	if term == nil {
		return nil, ErrNotLeader
	}
	window, err := term.batch.awaitWindow(ctx, q, ops, term.done)
	if err != nil {
		return nil, err
	}
	w := wire.NewWriter()
	w.Uint(uint64(window))
	return w.Bytes(), nil
}

// Term returns the term that the connection is bound to, or nil.
func (p *Conn) Term() *Term {
	term, _ := p.binding()
	return term
}

// BoundAt returns when the connection was bound to its term, or the zero time.
func (p *Conn) BoundAt() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.boundAt
}

func (p *Conn) binding() (*Term, *clientQueue) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.term, p.opsQueue
}

// bindOnce binds an unbound connection to term, and reports whether the connection belongs to term.
// A later term needs a new connection.
func (p *Conn) bindOnce(c *rpc.Conn, term *Term) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.term == nil {
		p.conn = c
		p.term = term
		p.boundAt = time.Now()
		p.opsQueue = term.batch.newQueue(c.Done())
	}
	return p.term == term
}

// Message handles a message from the peer. An invalid message closes the connection.
func (p *Conn) Message(c *rpc.Conn, kind uint8, body []byte) {
	if kind == wire.MsgEventsAck || kind == wire.MsgUnsubscribe {
		if err := p.streamMessage(kind, body); err != nil {
			c.Fail(err)
		}
		return
	}
	term, q := p.binding()
	if term == nil {
		c.Fail(ErrUnknownMessage)
		return
	}
	r := wire.NewReader(body)
	switch kind {
	case wire.MsgOps:
		id := r.Uint()
		ops := wire.DecodeOps(r)
		wire.DecodeDetaches(r, ops)
		if r.End() == nil {
			// While submit blocks, we stop reading from the connection, so TCP applies backpressure to a
			// peer that sends too much.
			term.submit(id, ops, p, q)
			return
		}
	case wire.MsgRenew:
		id := r.Uint()
		attempt := r.Uint()
		if r.End() == nil {
			term.renew(id, attempt, p)
			return
		}
	case wire.MsgAttach:
		id := r.Uint()
		if r.End() != nil {
			break
		}
		if p.tryAddSession(id) {
			term.attach(id, p)
			return
		}
	}
	c.Fail(ErrUnknownMessage)
}

// tryAddSession records session id so that Closed can detach it. It returns false if the connection
// already has too many sessions.
func (p *Conn) tryAddSession(id uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.sessions) == maxSessionsPerConn {
		return false
	}
	p.sessions = append(p.sessions, id)
	return true
}

// Outcomes sends outcomes to the session's owner.
func (p *Conn) Outcomes(id uint64, outs []wire.Outcome) {
	p.mu.Lock()
	c := p.conn
	p.mu.Unlock()
	if c == nil {
		return
	}
	for part := range wire.SplitOutcomes(outs) {
		w := wire.NewWriter()
		w.Uint(id)
		wire.EncodeOutcomes(w, part)
		p.send(wire.MsgOutcomes, w.Bytes())
	}
}

// Renewed sends the acknowledgement of a renewal.
func (p *Conn) Renewed(id, attempt uint64, ttl time.Duration) {
	w := wire.NewWriter()
	w.Uint(id)
	w.Uint(attempt)
	wire.EncodeTTL(w, ttl)
	p.send(wire.MsgRenewed, w.Bytes())
}

func (p *Conn) send(kind uint8, body []byte) {
	p.mu.Lock()
	c := p.conn
	p.mu.Unlock()
	if c == nil {
		return
	}
	if err := c.Send(kind, body); err != nil {
		// Close the connection, or the peer would keep waiting for the lost message. It will resend its
		// requests on the next connection.
		c.Fail(err)
	}
}

// superseded closes the connection because another one now serves its session. It doesn't block.
func (p *Conn) superseded() {
	p.mu.Lock()
	c := p.conn
	p.mu.Unlock()
	if c != nil {
		c.Fail(errSuperseded)
	}
}

// Closed detaches the connection's sessions and cancels its watches.
func (p *Conn) Closed(*rpc.Conn) {
	p.mu.Lock()
	term := p.term
	ids := p.sessions
	w := p.watching
	p.mu.Unlock()
	if w != nil {
		w.close()
	}
	if term != nil {
		term.cancelOnEnd(p)
		for _, id := range ids {
			term.detach(id, p)
		}
	}
}
