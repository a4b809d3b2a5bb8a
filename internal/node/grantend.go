package node

import (
	"context"
	"errors"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/transport/rpc"
	"github.com/godistlock/distlock/internal/wire"
)

// The log has no operation that waits for a grant by its fence, and voters of an earlier release
// could not apply a new one. So Revoke reads the grant, and the leader tells this process when the
// grant has ended. That message only causes another read, so safety does not depend on it.

// A leader below wire.FollowRevision tells nothing, so the read is repeated after a pause that
// doubles within these bounds. A running holder confirms a revocation within one commit, and a dead
// one takes a whole SessionTTL.
const (
	firstEndPause = time.Millisecond
	lastEndPause  = 200 * time.Millisecond
)

// maxEndQuestions bounds these reads on the session's connection. Thousands of calls may wait for a
// dead holder, and other reads must not queue behind them. Further questions wait until their
// context ends.
const maxEndQuestions = rpc.MaxCalls / 2

var errNoLink = errors.New("this process has no link to a leader")

// AwaitGrantEnd blocks until the revoked grant of key with this fence has ended, or until ctx ends.
func (n *Node) AwaitGrantEnd(ctx context.Context, key string, fence uint64) error {
	told, stop := n.Peers.GrantEnds.Listen(fence)
	defer stop()
	q := wire.Query{Kind: wire.QueryGrant, Key: key, Fence: fence}
	for pause := firstEndPause; ; pause = min(2*pause, lastEndPause) {
		grant, err := peers.RetryRead(ctx, n.Peers, func() (followedGrant, error) { return n.followGrant(ctx, q) })
		if err != nil || grant.Fence != fence {
			return err
		}
		var again <-chan time.Time
		if !grant.leaderTells {
			again = time.After(pause + base.Jitter(pause))
		}
		select {
		case <-told:
		case <-again:
		case <-grant.leaderLost:
		case <-ctx.Done():
			return ctx.Err()
		case <-n.ctx.Done():
			return n.ctx.Err()
		}
	}
}

// followedGrant is a leader's answer about a revoked grant.
type followedGrant struct {
	leader.Answer
	leaderTells bool            // that leader reports the grant's end
	leaderLost  <-chan struct{} // closed when its report can no longer arrive
}

// followGrant makes one attempt to read the grant of q.
func (n *Node) followGrant(ctx context.Context, q wire.Query) (followedGrant, error) {
	if term := n.term.Load(); term != nil && term.IsReady() {
		a, err := term.FollowGrant(ctx, q, &n.Peers.GrantEnds)
		return followedGrant{Answer: a, leaderTells: true, leaderLost: term.Done()}, err
	}
	conn := n.Peers.LeaderConn()
	if conn == nil {
		return followedGrant{}, errNoLink
	}
	kind := wire.CallFollowGrant
	if conn.PeerRevision() < wire.FollowRevision {
		kind = wire.CallQuery
	}
	body, err := inSlot(ctx, n.endQuestions, func() ([]byte, error) { return conn.Call(ctx, kind, q.Encode()) })
	if err != nil {
		return followedGrant{}, err
	}
	a, err := leader.DecodeAnswer(body)
	return followedGrant{Answer: a, leaderTells: kind == wire.CallFollowGrant, leaderLost: conn.Done()}, err
}
