package peers

import (
	"context"
	"errors"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/transport/rpc"
	"github.com/godistlock/distlock/internal/wire"
)

// This file finds the leader for a caller that cannot use the session's link.

// FindLeader returns a server that says that it is the leader.
func (ps *Peers) FindLeader(ctx context.Context) (wire.UUID, error) {
	reply, err := ps.AskForLeader(ctx, leads)
	return reply.Leader, err
}

// CallLeader makes one call to a remote leader. It uses the connection on which it has found the
// leader, because a handshake costs a busy process several times more than a call.
func (ps *Peers) CallLeader(ctx context.Context, kind uint8, body []byte) ([]byte, error) {
	found, err := ps.findResponder(ctx, leads)
	if err != nil {
		return nil, err
	}
	defer found.conn.Close()
	ctx, cancel := context.WithTimeout(ctx, ps.callTimeout())
	defer cancel()
	return found.conn.Call(ctx, kind, body)
}

// AskForLeader asks one member after the other about the leader, and returns the first reply for
// which enough(reply) is true. The search has the time of one call, and of one wait in a queue.
func (ps *Peers) AskForLeader(ctx context.Context, enough func(wire.LeaderReply) bool) (wire.LeaderReply, error) {
	found, err := ps.findResponder(ctx, enough)
	if err != nil {
		return wire.LeaderReply{}, err
	}
	found.conn.Close()
	return found.reply, nil
}

func leads(r wire.LeaderReply) bool { return r.Leads }

// responder is a member that has said who leads, with the open connection to it.
type responder struct {
	reply wire.LeaderReply
	conn  *rpc.Conn
}

// findResponder is AskForLeader, but the caller closes the connection.
func (ps *Peers) findResponder(ctx context.Context, enough func(wire.LeaderReply) bool) (*responder, error) {
	ctx, cancel := context.WithTimeout(ctx, ps.callTimeout()+ps.queueTime())
	defer cancel()
	successor := ps.currentHandover().next
	found, ok := search(ctx, ps, time.Time{}, func(ctx context.Context, server wire.UUID) (*responder, wire.UUID) {
		conn, _, err := ps.Reach(ctx, server, NoHandler{})
		if err != nil {
			return nil, wire.UUID{}
		}
		reply, err := ps.askWhoLeads(ctx, conn)
		for err == nil && !enough(reply) && server == successor { // a new dial would take longer
			select {
			case <-time.After(base.RoundTrip):
			case <-ctx.Done():
			}
			reply, err = ps.askWhoLeads(ctx, conn)
		}
		if err != nil || !enough(reply) {
			conn.Close()
			return nil, reply.Leader
		}
		return &responder{reply: reply, conn: conn}, reply.Leader
	}, func(late *responder) { late.conn.Close() })
	if !ok {
		return nil, errors.New("no process answered as the leader")
	}
	return found, nil
}

// askWhoLeads asks the member at conn, and remembers the address that it gives.
func (ps *Peers) askWhoLeads(ctx context.Context, conn *rpc.Conn) (wire.LeaderReply, error) {
	body, err := conn.Call(ctx, wire.CallFindLeader, nil)
	if err != nil {
		return wire.LeaderReply{}, err
	}
	reply, err := wire.DecodeLeaderReply(body)
	if err != nil {
		return wire.LeaderReply{}, err
	}
	ps.Remember(reply.Leader, reply.Addr)
	return reply, nil
}
