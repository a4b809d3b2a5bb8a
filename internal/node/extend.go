package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// Extend makes the detached lock with handle h expire d after the change commits. Like a read, it
// needs no session and is retried until ctx is done. Retrying is safe, because a duplicate only
// restarts the same timer.
func (n *Node) Extend(ctx context.Context, h wire.Handle, d time.Duration) error {
	call := wire.ExtendCall{Handle: h, Time: (d + time.Millisecond - 1).Milliseconds()}
	answer, err := peers.RetryRead(ctx, n.Peers, func() (wire.ExtendReply, error) {
		if conn := n.Peers.LeaderConn(); conn != nil && conn.PeerRevision() < wire.ExtendRevision {
			server, _ := n.Peers.LeaderHint()
			reason := fmt.Sprintf("the leader %q runs an earlier release; update all processes first", n.Peers.NameOf(server))
			return wire.ExtendReply{Code: wire.CodeOldServer, Reason: reason}, nil
		}
		reply, err := n.askShort(ctx, wire.CallExtend, call.Encode())
		if err != nil {
			return wire.ExtendReply{}, err
		}
		return wire.DecodeExtendReply(reply)
	})
	if err != nil {
		return err
	}
	switch answer.Code {
	case wire.CodeOK:
		return nil
	case wire.CodeNotHeld:
		return fmt.Errorf("%w: this handle's lock is no longer held, or another call is releasing or adopting it", base.ErrNotHeld)
	case wire.CodeInvalid:
		return fmt.Errorf("%w handle: its lock is not Detached, so only its holder can extend it, with Lock.Extend", base.ErrInvalid)
	case wire.CodeOldServer:
		reason := cmp.Or(answer.Reason, "one is missing or runs an earlier release; start and update all processes first")
		return fmt.Errorf("%w: Cluster.Extend must be supported by all voters and standbys, but %s", errors.ErrUnsupported, reason)
	}
	return fmt.Errorf("refused with code %d", answer.Code)
}

// handleExtend handles wire.CallExtend.
func (n *Node) handleExtend(ctx context.Context, term *leader.Term, body []byte) ([]byte, error) {
	call, err := wire.DecodeExtendCall(body)
	if err != nil {
		return nil, err
	}
	code, err := term.Extend(ctx, call)
	if err != nil {
		return nil, err
	}
	reply := wire.ExtendReply{Code: code}
	if code == wire.CodeOldServer {
		reply.Reason = n.Membership.FormatBlocker(term, raftfsm.ExtendVersion)
	}
	return reply.Encode(), nil
}
