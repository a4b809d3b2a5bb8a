package node

import (
	"context"
	"errors"
	"time"

	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/transport/rpc"
	"github.com/godistlock/distlock/internal/wire"
)

// This file has the reads for which the leader sums up the locks of jobs. A leader of an earlier
// release refuses them, and the caller then reads those locks.

// maxRosterReads bounds the concurrent calls of Roster. The roster of a large fleet is long, and
// shares the session's connection.
const maxRosterReads = 4

// askUnlessRefused retries a short read until the leader answers or refuses it, or ctx ends.
func (n *Node) askUnlessRefused(ctx context.Context, kind uint8, body []byte) ([]byte, error) {
	refused := false
	reply, err := peers.RetryRead(ctx, n.Peers, func() ([]byte, error) {
		reply, err := n.askShort(ctx, kind, body)
		// The error for an unknown call has no code, but the locks also serve after any other refusal.
		refused = errors.As(err, new(*rpc.RemoteError))
		if refused {
			return nil, nil
		}
		return reply, err
	})
	if refused {
		return nil, errReadRefused
	}
	return reply, err
}

var errReadRefused = errors.New("the leader has refused the read")

// ListJobs returns the jobs of the cluster as they are at the time now. The read of each job is
// linearizable, and is retried until ctx ends.
func (n *Node) ListJobs(ctx context.Context, now time.Time) ([]jobs.Info, error) {
	all, err := jobs.ListPages(now, func(body []byte) ([]byte, error) { return n.askUnlessRefused(ctx, wire.CallJobs, body) })
	if !errors.Is(err, errReadRefused) {
		return all, err
	}
	grants, err := n.Grants(ctx, jobs.Prefix)
	if err != nil {
		return nil, err
	}
	return jobs.List(grants, now), nil
}

func answerJobs(ctx context.Context, term *leader.Term, body []byte) ([]byte, error) {
	if err := term.Barrier(ctx); err != nil {
		return nil, err
	}
	return jobs.AnswerPage(term.View(), body)
}

// Roster returns the roster of key. If known is up to date, the leader does not send it again. The
// read is linearizable, and is retried until ctx ends.
func (n *Node) Roster(ctx context.Context, key string, known wire.Roster) (wire.Roster, error) {
	return inSlot(ctx, n.rosterReads, func() (wire.Roster, error) {
		call := wire.RosterCall{Key: key, Known: wire.RosterDigest(known.Encode())}
		reply, err := n.askUnlessRefused(ctx, wire.CallRoster, call.Encode())
		switch {
		case errors.Is(err, errReadRefused):
			return n.rosterFromHolders(ctx, key)
		case err != nil:
			return nil, err
		case len(reply) == 0:
			return known, nil
		}
		return wire.DecodeRoster(reply)
	})
}

func (n *Node) rosterFromHolders(ctx context.Context, key string) (roster wire.Roster, _ error) {
	holders, err := n.Holders(ctx, key)
	for _, h := range holders {
		roster = append(roster, wire.RosterEntry{Fence: h.Fence, Member: h.Member})
	}
	return roster, err
}
