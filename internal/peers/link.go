package peers

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/godistlock/distlock/internal/transport/rpc"
	"github.com/godistlock/distlock/internal/wire"
)

// RemoteLink implements wire.Link over one connection to a leader in another process.
type RemoteLink struct {
	server wire.UUID
	via    wire.UUID // the relay; zero for a direct connection
	name   string    // the leader's name, for logs
	term   uint64    // the leader's Raft term
	conn   *rpc.Conn
	window *sendWindow
	sink   wire.Sink
	fences *fenceRecord
	from   atomic.Pointer[wire.Leadership] // the leader's cluster and term; nil until it responds
	done   chan struct{}
	once   sync.Once

	// onHandover is called with the leader's announced successor, before the link terminates. It may
	// be nil.
	onHandover func(wire.Successor)
	// onGrantEnd is called when the leader reports that a revoked grant is gone. It may be nil.
	onGrantEnd func(fence uint64)
}

var _ wire.Link = (*RemoteLink)(nil)

// NewRemoteLink returns a link with no connection. The caller must create a connection with the
// link as its handler, and pass it to Use.
func NewRemoteLink(sink wire.Sink, fences *fenceRecord) *RemoteLink {
	return &RemoteLink{sink: sink, fences: fences, done: make(chan struct{})}
}

// Use sets the link's connection.
func (k *RemoteLink) Use(conn *rpc.Conn) {
	k.conn = conn
	k.window = newSendWindow(conn.Spawner(), windowCaller(conn))
}

func (k *RemoteLink) finish() { k.once.Do(func() { close(k.done) }) }

func (k *RemoteLink) hasEnded() bool {
	select {
	case <-k.done:
		return true
	default:
		return false
	}
}

// Call returns an error, because a leader makes no calls on this connection.
func (k *RemoteLink) Call(context.Context, *rpc.Conn, uint8, []byte) ([]byte, error) {
	return nil, errors.New("this connection does not accept calls")
}

// Message dispatches outcomes, renewal acknowledgements and notifications that a grant is gone. Any
// other message terminates the link.
func (k *RemoteLink) Message(_ *rpc.Conn, kind uint8, body []byte) {
	r := wire.NewReader(body)
	switch kind {
	case wire.MsgOutcomes:
		id := r.Uint()
		outs := wire.DecodeOutcomes(r)
		if r.End() == nil {
			k.fences.Add(outs, k.from.Load())
			k.sink.Outcomes(id, outs)
			return
		}
	case wire.MsgRenewed:
		id := r.Uint()
		attempt := r.Uint()
		ttl := wire.DecodeTTL(r)
		if r.End() == nil {
			k.sink.Renewed(id, attempt, ttl)
			return
		}
	case wire.MsgGrantEnded:
		fence := r.Uint()
		if r.End() == nil && k.onGrantEnd != nil {
			k.onGrantEnd(fence)
			return
		}
	case wire.MsgTermEnded:
		if next, err := wire.DecodeSuccessor(body); err == nil && k.onHandover != nil {
			k.onHandover(next)
		}
	}
	k.finish() // the leader stepped down, or the message is unknown or malformed
}

// Closed terminates the link when its connection closes.
func (k *RemoteLink) Closed(*rpc.Conn) { k.finish() }

// Create asks the leader for a new session.
func (k *RemoteLink) Create(ctx context.Context, c wire.CreateSession) (wire.SessionReply, error) {
	w := wire.NewWriter()
	c.Encode(w)
	body, err := k.conn.Call(ctx, wire.CallCreate, w.Bytes())
	if err != nil {
		return wire.SessionReply{}, err
	}
	r := wire.NewReader(body)
	reply := wire.DecodeSessionReply(r)
	return reply, r.End()
}

// Attach asks the leader to send session id's outcomes over this link.
func (k *RemoteLink) Attach(id uint64) error {
	w := wire.NewWriter()
	w.Uint(id)
	return k.conn.Send(wire.MsgAttach, w.Bytes())
}

// Submit sends operations for session id. It blocks while the send window is full.
func (k *RemoteLink) Submit(id uint64, ops []wire.Op) error {
	k.window.admit(ops)
	w := wire.NewWriter()
	w.Uint(id)
	wire.EncodeOps(w, ops)
	wire.EncodeDetaches(w, ops)
	return k.conn.Send(wire.MsgOps, w.Bytes())
}

// Renew sends a renewal for session id. The response is delivered to the sink.
func (k *RemoteLink) Renew(id, attempt uint64) error {
	w := wire.NewWriter()
	w.Uint(id)
	w.Uint(attempt)
	return k.conn.Send(wire.MsgRenew, w.Bytes())
}

// CloseSession closes session id and waits for the leader's reply.
func (k *RemoteLink) CloseSession(ctx context.Context, id uint64) error {
	w := wire.NewWriter()
	w.Uint(id)
	_, err := k.conn.Call(ctx, wire.CallCloseSession, w.Bytes())
	return err
}

// Done returns a channel that is closed when the link is no longer usable.
func (k *RemoteLink) Done() <-chan struct{} { return k.done }

// Close terminates the link and closes its connection.
func (k *RemoteLink) Close() {
	k.finish()
	k.conn.Close()
	k.window.stop()
}

// WindowState returns the number of operations sent, the send window's size, and whether flow
// control is off. The leader's tests use it to check flow control end to end.
func (k *RemoteLink) WindowState() (sent uint64, size int, off bool) {
	k.window.mu.Lock()
	defer k.window.mu.Unlock()
	return k.window.sent.ops, k.window.size, k.window.off
}
