package client

import (
	"context"
	"fmt"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/wire"
)

// Query performs a linearizable read: the leader passes a barrier and then reads its state. If the
// answer is lost or the leader changes, Query retries until ctx ends.
func (cl *Client) Query(ctx context.Context, q wire.Query) (leader.Answer, error) {
	return RetryRead(ctx, cl, func() (leader.Answer, error) {
		return Ask(ctx, cl, func(ctx context.Context, term *leader.Term) (leader.Answer, error) { return term.Query(ctx, q) }, wire.CallQuery, q.Encode(), leader.DecodeAnswer)
	})
}

// RetryRead calls read until it succeeds or ctx ends.
func RetryRead[T any](ctx context.Context, cl *Client, read func() (T, error)) (none T, _ error) {
	if err := ctx.Err(); err != nil {
		return none, err
	}
	for round := 0; ; round++ {
		was := cl.peers.LeaderState()
		v, err := read()
		if err == nil {
			return v, nil
		}
		if werr := cl.peers.WaitRetry(ctx, was, peers.RetryPause(round)); werr != nil {
			return none, fmt.Errorf("%w (%w; last: %w)", werr, base.ErrNoQuorum, err)
		}
	}
}

// AskLeader runs local if this process is the leader. Otherwise it calls the leader.
func (cl *Client) AskLeader(ctx context.Context, local func(context.Context, *leader.Term) ([]byte, error), kind uint8, body []byte) ([]byte, error) {
	if term := cl.local.Term.Load(); term != nil && term.IsReady() {
		return local(ctx, term)
	}
	server, err := cl.peers.FindLeader(ctx)
	if err != nil {
		return nil, err
	}
	return cl.peers.Call(ctx, server, kind, body)
}

// Ask is like AskLeader, with a typed result. decode parses the answer of a remote leader.
func Ask[T any](ctx context.Context, cl *Client, local func(context.Context, *leader.Term) (T, error), kind uint8, body []byte, decode func([]byte) (T, error)) (T, error) {
	var here *T
	answer, err := cl.AskLeader(ctx, func(ctx context.Context, term *leader.Term) ([]byte, error) {
		v, err := local(ctx, term)
		here = &v
		return nil, err
	}, kind, body)
	switch {
	case here != nil:
		return *here, err
	case err != nil:
		var none T
		return none, err
	}
	return decode(answer)
}
