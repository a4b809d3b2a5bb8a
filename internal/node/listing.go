package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/transport/rpc"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

const maxListing = 2 * leader.MaxState // bytes that a process accepts for one listing

// list reads a listing of any size, on a connection of its own. It has the keys in use that begin
// with prefix, as of one moment during the call. list waits while leader.MaxListings other calls of
// this process run. If the leader changes, it retries until ctx ends.
func (n *Node) list(ctx context.Context, prefix string) ([]raftfsm.LockInfo, error) {
	if err := n.listings.Acquire(ctx, n.ctx.Done()); err != nil {
		return nil, err
	}
	defer n.listings.Release()
	return peers.RetryRead(ctx, n.Peers, func() ([]raftfsm.LockInfo, error) { return n.listOnce(ctx, prefix) })
}

// listOnce makes one attempt to read the listing.
func (n *Node) listOnce(ctx context.Context, prefix string) (all []raftfsm.LockInfo, err error) {
	if term := n.term.Load(); term != nil && term.IsReady() {
		err := term.List(ctx, prefix, func(_ context.Context, page []raftfsm.LockInfo) error {
			for _, k := range page {
				for i := range k.Holders {
					h := &k.Holders[i]
					h.Value = bytes.Clone(h.Value) // the original belongs to the state machine
				}
			}
			all = leader.AppendPage(all, page)
			return nil
		})
		return all, err
	}
	_, knownTerm := n.Peers.KnownLeader()
	server, err := n.Peers.FindLeader(ctx)
	if err != nil {
		return nil, err
	}
	dial, cancel := context.WithTimeout(ctx, base.CallTimeout)
	defer cancel()
	h := &listing{}
	c, _, err := n.Peers.Reach(dial, server, h)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	ctx, cancel = context.WithCancel(ctx)
	defer cancel()
	n.Go(func() { // ends with ctx
		if n.Peers.AwaitSuccessor(ctx, server, knownTerm, nil) {
			c.Fail(leader.ErrNotLeader)
		}
	})
	w := wire.NewWriter()
	w.String(prefix)
	if _, err := c.Call(ctx, wire.CallLocks, w.Bytes()); err != nil {
		return nil, err
	}
	return h.all, nil // the answer comes after the last page
}

// listing is the rpc.Handler that collects the pages of one listing.
type listing struct {
	peers.NoHandler

	// The connection's reader owns these fields until the call returns.
	all  []raftfsm.LockInfo
	size int // bytes received
}

// Message appends a page.
func (h *listing) Message(c *rpc.Conn, kind uint8, body []byte) {
	page, err := leader.DecodePage(body)
	if err != nil || kind != wire.MsgLocks {
		c.Fail(errors.Join(leader.ErrUnknownMessage, err))
		return
	}
	h.size += len(body)
	if h.size > maxListing {
		c.Fail(fmt.Errorf("the listing has more than %d MiB (maxListing)", maxListing>>20))
		return
	}
	h.all = leader.AppendPage(h.all, page)
}
