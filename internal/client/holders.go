package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// maxHolderReads bounds the concurrent calls of Holders, since they share the session's connection.
const maxHolderReads = 32

// Holders returns the grants of key, the oldest first. With prefix it does so for all keys that
// begin with key. The read is linearizable, and is retried until ctx ends. A small result needs no
// connection of its own, unlike that of Locks.
func (cl *Client) Holders(ctx context.Context, key string, prefix bool) (grants []raftfsm.GrantInfo, err error) {
	w := wire.NewWriter()
	w.String(key)
	w.Bool(prefix)
	tooLarge := false
	locks, err := RetryRead(ctx, cl, func() ([]raftfsm.LockInfo, error) {
		reply, err := cl.askHolders(ctx, w.Bytes())
		if tooLarge = len(reply) == 0; err != nil || tooLarge {
			return nil, err
		}
		return leader.DecodePage(reply)
	})
	if err == nil && tooLarge {
		if locks, err = cl.Locks(ctx, key); err != nil && !errors.Is(err, base.ErrNoQuorum) {
			err = fmt.Errorf("%w (%w)", err, base.ErrNoQuorum)
		}
	}
	for _, l := range locks {
		if prefix || l.Key == key {
			grants = append(grants, l.Holders...)
		}
	}
	return grants, err
}

// askHolders asks the leader once.
func (cl *Client) askHolders(ctx context.Context, body []byte) ([]byte, error) {
	select {
	case cl.holderReads <- struct{}{}:
		defer func() { <-cl.holderReads }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if conn := cl.peers.LeaderConn(); conn != nil {
		return conn.Call(ctx, wire.CallHolders, body)
	}
	return cl.AskLeader(ctx, func(ctx context.Context, term *leader.Term) ([]byte, error) {
		return term.Holders(ctx, body)
	}, wire.CallHolders, body)
}
