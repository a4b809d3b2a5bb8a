package memleader

import (
	"context"

	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// Client connects one process to a Leader through direct function calls. The caller must hold
// Leader.Mu for every method except Connect.
type Client struct {
	Leader *Leader

	link      *link         // the latest link; guarded by Leader.Mu, like unblocked
	unblocked chan struct{} // closed by Unblock; nil while the process may connect
}

// Connect implements session.Config.Connect. While the Client is blocked, it waits for Unblock or
// for ctx to be done.
func (c *Client) Connect(ctx context.Context, sink wire.Sink) (wire.Link, error) {
	for {
		c.Leader.Mu.Lock()
		unblocked := c.unblocked
		if unblocked == nil {
			k := &link{leader: c.Leader, sink: sink, done: make(chan struct{})}
			c.link = k
			c.Leader.Mu.Unlock()
			return k, nil
		}
		c.Leader.Mu.Unlock()
		select {
		case <-unblocked:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Block closes the current link and prevents new ones until Unblock is called. The process must
// have connected before.
func (c *Client) Block() {
	if c.unblocked == nil {
		c.unblocked = make(chan struct{})
		c.link.endLocked()
	}
}

// Unblock allows the process to connect again.
func (c *Client) Unblock() {
	if c.unblocked != nil {
		close(c.unblocked)
		c.unblocked = nil
	}
}

// Blocked reports whether Block is in effect.
func (c *Client) Blocked() bool { return c.unblocked != nil }

// EndSession notifies the process that its session has expired, even while the Client is blocked.
// The leader releases the session's locks when the process creates its next session.
func (c *Client) EndSession(session uint64) { wire.ReportEnded(c.link.sink, session) }

// link is a wire.Link that calls the leader and the sink on the caller's goroutine.
type link struct {
	leader *Leader
	sink   wire.Sink
	done   chan struct{}
	ended  bool // guarded by leader.Mu
}

// call runs f while holding the leader's mutex. It returns ErrNotLeader if the link is closed.
func (k *link) call(f func()) error {
	k.leader.Mu.Lock()
	defer k.leader.Mu.Unlock()
	if k.ended {
		return leader.ErrNotLeader
	}
	f()
	return nil
}

func (k *link) Create(_ context.Context, r wire.CreateSession) (reply wire.SessionReply, err error) {
	ttl, _ := k.leader.FSM.SessionTTL()
	err = k.call(func() { reply = k.leader.Create(r, ttl) })
	return reply, err
}

func (k *link) Attach(session uint64) error {
	return k.call(func() { k.leader.Attach(session, k.sink) })
}

func (k *link) Submit(session uint64, ops []wire.Op) error {
	return k.call(func() { k.leader.Submit(session, ops, k.sink) })
}

func (k *link) Renew(session, attempt uint64) error {
	return k.call(func() { k.leader.Renew(session, attempt, k.sink) })
}

func (k *link) CloseSession(_ context.Context, session uint64) error {
	return k.call(func() { k.leader.Apply(raftfsm.Close{Session: session}) })
}

func (k *link) Done() <-chan struct{} { return k.done }

func (k *link) Close() { _ = k.call(k.endLocked) } // fails only if already closed

func (k *link) endLocked() {
	if !k.ended {
		k.ended = true
		close(k.done)
		k.leader.Detach(k.sink)
	}
}
