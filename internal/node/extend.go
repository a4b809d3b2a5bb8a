package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/wire"
)

// Extend lets the detached grant of h end d after a commit. Like a read, it needs no session and is
// retried until ctx ends, because a repetition only restarts the same time.
func (n *Node) Extend(ctx context.Context, h wire.Handle, d time.Duration) error {
	call := wire.ExtendCall{Handle: h, Time: (d + time.Millisecond - 1).Milliseconds()}
	code, err := peers.RetryRead(ctx, n.Peers, func() (wire.Code, error) {
		if conn := n.Peers.LeaderConn(); conn != nil && conn.PeerRevision() < wire.ExtendRevision {
			return wire.CodeOldServer, nil
		}
		reply, err := n.askShort(ctx, wire.CallExtend, call.Encode())
		if err != nil {
			return 0, err
		}
		return wire.DecodeCode(reply)
	})
	if err != nil {
		return err
	}
	switch code {
	case wire.CodeOK:
		return nil
	case wire.CodeNotHeld:
		return fmt.Errorf("%w: the lock of this handle has ended, or another call is ending or adopting it", base.ErrNotHeld)
	case wire.CodeInvalid:
		return fmt.Errorf("%w handle: its lock is not Detached, so only its holder can extend it, with Lock.Extend", base.ErrInvalid)
	case wire.CodeOldServer:
		return fmt.Errorf("%w: a voter or standby runs a release without Cluster.Extend; update all processes first", errors.ErrUnsupported)
	}
	return fmt.Errorf("refused with code %d", code)
}
