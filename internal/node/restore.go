package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/wire"
)

// This file has both sides of the calls with which detached locks and cooldowns outlast their
// cluster. It implements session.Successor.

// maxRecordWaits bounds the concurrent calls of each kind that wait for the witness record. They
// may block for a whole witness outage, so they share their slots with no other calls.
const maxRecordWaits = 64

// askIfRestoring is like AskLeader, but returns false if the leader's release doesn't restore
// locks.
func (n *Node) askIfRestoring(ctx context.Context, kind uint8, body []byte) (reply []byte, restores bool, err error) {
	if n.IsLeader() {
		reply, err = n.AskLeader(ctx, kind, body)
		return reply, true, err
	}
	conn := n.Peers.LeaderConn()
	switch {
	case conn == nil:
		return nil, true, errNoLink
	case conn.PeerRevision() < wire.RestoreRevision:
		return nil, false, nil
	}
	reply, err = conn.Call(ctx, kind, body)
	return reply, true, err
}

// Cluster returns the ID of the cluster that this process belongs to.
func (n *Node) Cluster() wire.UUID { return n.Identity.ClusterID() }

// Restate makes one attempt to report an earlier cluster's locks to the leader.
func (n *Node) Restate(ctx context.Context, locks []wire.Restored, timeout time.Duration) error {
	for some := range slices.Chunk(locks, wire.MaxRestored) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		inTime, err := n.restateSome(ctx, some)
		cancel()
		if !inTime {
			return err
		}
	}
	return nil
}

// restateSome reports up to wire.MaxRestored locks, and returns whether the leader took them.
func (n *Node) restateSome(ctx context.Context, locks []wire.Restored) (inTime bool, _ error) {
	w := wire.NewWriter()
	wire.EncodeRestored(w, locks)
	reply, restores, err := n.askIfRestoring(ctx, wire.CallRestate, w.Bytes())
	if err != nil || !restores {
		return false, err
	}
	r := wire.NewReader(reply)
	return r.Bool(), r.End()
}

// handleRestate handles wire.CallRestate.
func (n *Node) handleRestate(ctx context.Context, term *leader.Term, body []byte) ([]byte, error) {
	r := wire.NewReader(body)
	locks := wire.DecodeRestored(r)
	if err := r.End(); err != nil {
		return nil, err
	}
	inTime, err := term.Restore(ctx, locks)
	if err != nil && !errors.Is(err, leader.ErrOldServer) {
		return nil, err
	}
	if term.View().Dissolved() { // the report may still be in time for the next cluster
		return nil, errors.New("the cluster has dissolved")
	}
	w := wire.NewWriter()
	w.Bool(inTime)
	return w.Bytes(), nil
}

// AwaitGrants blocks until the cluster's grace period is over, and reports whether it had to wait.
func (n *Node) AwaitGrants(ctx context.Context) (waited bool, _ error) {
	grants := func() bool { return n.Grace.Status().Grants || n.ctx.Err() != nil }
	if grants() {
		return false, nil
	}
	if !pollUntil(ctx, grants) {
		return true, fmt.Errorf("%w (%s)", ctx.Err(), n.Grace.Status().Reason)
	}
	return true, nil
}

// Bound returns the bound for the earlier cluster's locks that couldn't be restored. It retries
// until ctx is done.
func (n *Node) Bound(ctx context.Context) (wire.Bound, error) {
	return peers.RetryRead(ctx, n.Peers, func() (wire.Bound, error) {
		reply, restores, err := n.askIfRestoring(ctx, wire.CallBound, nil)
		if err != nil || !restores {
			return wire.Bound{}, err
		}
		return wire.DecodeBound(reply)
	})
}

// AwaitRecord blocks until the witness record covers a committed change of a long lock, or ctx is
// done.
func (n *Node) AwaitRecord(ctx context.Context, call wire.RecordCall) error {
	_, err := peers.RetryRead(ctx, n.Peers, func() ([]byte, error) {
		return inSlot(ctx, n.recordWaits[call.Change], func() ([]byte, error) {
			ctx, cancel := context.WithTimeout(ctx, base.TaskTimeout)
			defer cancel()
			reply, _, err := n.askIfRestoring(ctx, wire.CallRecord, call.Encode())
			return reply, err
		})
	})
	return err
}

func newRecordWaits() map[wire.LockChange]chan struct{} {
	slots := map[wire.LockChange]chan struct{}{}
	for _, change := range []wire.LockChange{wire.LockAcquired, wire.LockExtended, wire.LockReleased} {
		slots[change] = make(chan struct{}, maxRecordWaits)
	}
	return slots
}
