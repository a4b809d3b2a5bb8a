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

// This file implements the reads in which the leader summarizes the locks that jobs use. A leader
// running an earlier release rejects them, and we fall back to reading the locks themselves.

// maxRosterReads bounds concurrent Roster calls, which list a key's holders. With many processes
// the replies are big, and they share the session's connection.
const maxRosterReads = 4

// askUnlessRefused retries a read call (see askShort) until the leader responds or ctx is done. It
// returns errReadRefused if the leader responds with an error.
func (n *Node) askUnlessRefused(ctx context.Context, kind uint8, body []byte) ([]byte, error) {
	refused := false
	reply, err := peers.RetryRead(ctx, n.Peers, func() ([]byte, error) {
		reply, err := n.askShort(ctx, kind, body)
		// An older leader rejects this call as unknown, with no specific error code. We treat every
		// rejection alike, since the caller's fallback is correct for all of them.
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

// ListJobs returns the cluster's jobs, evaluated at the given time. Each job is read linearizably,
// and reads are retried until ctx is done.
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

func handleJobs(ctx context.Context, term *leader.Term, body []byte) ([]byte, error) {
	if err := term.Barrier(ctx); err != nil {
		return nil, err
	}
	return jobs.HandlePage(term.View(), body)
}

// Roster returns key's roster, which is the list of its holders. The caller passes the roster that
// it already knows, and if that is up to date, the leader doesn't resend it. The read is
// linearizable, and is retried until ctx is done.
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
