package distlock

import (
	"context"
	"fmt"

	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// Locks lists the keys in use that begin with prefix, in key order. The result is linearizable: the
// leader commits a log entry before it reads. Locks blocks until the leader has answered or ctx
// ends. A list of more than 64 KiB, which is several hundred keys, needs a connection of its own.
// The leader sends only two such lists at a time, so a call may wait for others.
func (c *Cluster) Locks(ctx context.Context, prefix string) ([]LockInfo, error) {
	all, err := read(ctx, c, "locks", func() ([]raftfsm.LockInfo, error) { return c.node.Locks(ctx, prefix) })
	if err != nil {
		return nil, err
	}
	out := make([]LockInfo, 0, len(all))
	for _, k := range all {
		if !jobs.Hidden(k.Key, prefix) {
			out = append(out, lockInfo(k))
		}
	}
	return out, nil
}

// Holders returns the current holders of key, the oldest grant first. The result is empty if key is
// free or in its Cooldown, and it is never older than the call. Holders blocks until the leader
// answers; if ctx ends first, the error matches ErrNoQuorum.
func (c *Cluster) Holders(ctx context.Context, key string) ([]Holder, error) {
	if err := checkKey(key); err != nil {
		return nil, err
	}
	grants, err := read(ctx, c, "holders", func() ([]raftfsm.GrantInfo, error) { return c.node.Holders(ctx, key) })
	return holdersOf(grants), err
}

// Inspect returns the holders and waiters of one key. It is linearizable, and as cheap as Holders.
// A free key has neither, and an empty Mode. A request of LockAll waits at one of its unavailable
// keys at a time, and only that key shows it.
//
// Inspect blocks until the leader answers; if ctx ends first, the error matches ErrNoQuorum.
func (c *Cluster) Inspect(ctx context.Context, key string) (LockInfo, error) {
	if err := c.usable(); err != nil {
		return LockInfo{}, err
	}
	if err := checkKey(key); err != nil {
		return LockInfo{}, err
	}
	found, err := read(ctx, c, "inspect", func() ([]raftfsm.LockInfo, error) { return c.node.Inspect(ctx, key) })
	switch {
	case err != nil:
		return LockInfo{}, err
	case len(found) == 0:
		return LockInfo{Key: key}, nil
	}
	return lockInfo(found[0]), nil
}

// Stats returns the cluster's counters. The result is linearizable: the leader commits a log entry
// before it reads. Stats blocks until the leader has answered or ctx ends.
func (c *Cluster) Stats(ctx context.Context) (Stats, error) {
	a, err := c.query(ctx, "stats", wire.Query{Kind: wire.QueryStats})
	if err != nil {
		return Stats{}, err
	}
	n := a.Stats
	return Stats{
		Keys: n.Keys, Holders: n.Holders, Waiters: n.Waiters, Sessions: n.Sessions,
		Grants: n.Grants, Releases: n.Releases, Expirations: n.Expirations, LastFence: Fence(n.LastFence),
	}, nil
}

// CheckFence returns nil if the grant with this fence holds key now, and an error that matches
// ErrStaleFence if it does not. The check is linearizable. CheckFence blocks until the leader has
// answered or ctx ends. A fence of 0 is ErrInvalid.
func (c *Cluster) CheckFence(ctx context.Context, key string, fence Fence) error {
	if err := c.usable(); err != nil {
		return err
	}
	if err := checkKey(key); err != nil {
		return err
	}
	if fence == 0 {
		return fmt.Errorf("%w fence 0 of %q: no grant has it", ErrInvalid, key)
	}
	a, err := c.query(ctx, "check fence", wire.Query{Kind: wire.QueryGrant, Key: key, Fence: uint64(fence)})
	switch {
	case err != nil:
		return err
	case a.Found && a.Fence == uint64(fence):
	case a.Fence == 0 || a.Fence == uint64(fence):
		return fmt.Errorf("fence %d of %q: %w: the grant is not held any more", fence, key, ErrStaleFence)
	default:
		return fmt.Errorf("fence %d of %q: %w: the grant held now has fence %d", fence, key, ErrStaleFence, a.Fence)
	}
	return nil
}

// Watch returns a channel of events about the keys that begin with prefix, in commit order. Events
// that are committed after Watch has returned are in the channel. It is closed when ctx ends or the
// Cluster stops; events that were not received by then may be dropped.
//
// A slow receiver does not delay the cluster. It loses events, and receives one EventMissed in
// their place. It also receives EventMissed after a change of leader, which can hide events. To
// follow the state of all keys, call Watch, then Locks, and Locks again after each EventMissed.
func (c *Cluster) Watch(ctx context.Context, prefix string) (<-chan Event, error) {
	if err := c.usable(); err != nil {
		return nil, err
	}
	if len(prefix) > wire.MaxKey {
		return nil, fmt.Errorf("watch: %w: a prefix of %d bytes; at most %d", ErrLimit, len(prefix), wire.MaxKey)
	}
	in, err := read(ctx, c, "watch", func() (<-chan wire.Event, error) { return c.node.Watch(ctx, prefix) })
	if err != nil {
		return nil, err
	}
	out := make(chan Event)
	c.watch(func() { // ends when in is closed: with ctx or with the Cluster
		defer close(out)
		for e := range in {
			if e.Type == wire.EventDetached || jobs.Hidden(e.Key, prefix) {
				continue
			}
			select {
			case out <- Event{
				Type: EventType(e.Type), Index: e.Index, Key: e.Key, Member: e.Member, Fence: Fence(e.Fence), Time: e.Time,
			}:
			case <-ctx.Done():
			case <-c.stopping:
			}
		}
	})
	return out, nil
}

// WatchHolders returns a channel that receives the holders of key, at once and after each change.
// An empty slice means that there is none. A slow reader gets the latest state, not every state in
// between. Without a majority nothing is sent, and the last state may be out of date. The channel
// is closed when ctx ends or the Cluster stops. Each call counts as one Watch; beyond the limit it
// returns ErrLimit. A new value of Holder.ExpiresIn alone is no change.
func (c *Cluster) WatchHolders(ctx context.Context, key string) (<-chan []Holder, error) {
	if err := checkKey(key); err != nil {
		return nil, err
	}
	events, err := read(ctx, c, "watch holders", func() (<-chan wire.Event, error) { return c.node.Watch(ctx, key) })
	if err != nil {
		return nil, err
	}
	out := make(chan []Holder)
	c.watch(func() { jobs.FollowHolders(ctx, c.node, key, events, out, holdersOf) })
	return out, nil
}

func (c *Cluster) query(ctx context.Context, what string, q wire.Query) (leader.Answer, error) {
	return read(ctx, c, what, func() (leader.Answer, error) { return c.node.Query(ctx, q) })
}

// read calls ask once the process has joined, and wraps its error. If the Cluster stops, read
// returns that reason instead.
func read[T any](ctx context.Context, c *Cluster, what string, ask func() (T, error)) (none T, _ error) {
	if err := c.usable(); err != nil {
		return none, err
	}
	var v T
	err := c.awaitJoined(ctx)
	if err == nil {
		err = c.sessions.AwaitReleases(ctx)
	}
	if err == nil {
		v, err = ask()
	}
	if err != nil {
		if uerr := c.usable(); uerr != nil {
			return none, uerr
		}
		return none, fmt.Errorf("distlock: %s: %w", what, err)
	}
	return v, nil
}
