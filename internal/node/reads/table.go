// Package reads gives every process access to the leader's table of locks. It needs no session, so
// it also works while a process is joining or has lost its locks.
//
// All reads are linearizable: the leader commits a barrier, and then reads its state. A call has no
// effect that a repeat could spoil, so it is retried at each new leader until its context is done.
// That also holds for Extend, which is the only write here.
//
// A Table is the caller's side, and handler.go has the leader's. If this process is the leader, a
// call uses no connection. Otherwise the size of the reply decides:
//
//   - Short calls share the session's connection, in batches when there are many (shortcalls.go).
//   - A listing of any size gets a connection of its own (listing.go).
//   - All watches share one more connection (watch.go, stream.go).
//
// Large replies and floods of events therefore can't delay the session's renewals.
package reads

import (
	"context"
	"log/slog"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/self"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/peers"
	"github.com/godistlock/distlock/internal/wire"
)

// Host is the node that a Table runs in. Package node documents the methods.
type Host interface {
	Term() *leader.Term
	IsLeader() bool
	AskLeader(ctx context.Context, kind uint8, body []byte) ([]byte, error)
}

// Config holds a Table's dependencies.
type Config struct {
	Life     *base.Lifetime
	Host     Host
	Peers    *peers.Peers
	Identity *self.Identity
	// WithGraceReason adds to an error why the cluster grants no locks yet.
	WithGraceReason func(error) error

	WallClock func() time.Time
	Spawner   *base.Spawner
	Logger    *slog.Logger
}

// A Table reads and watches the leader's locks, and limits how much of that one process does
// concurrently. It is safe for concurrent use.
type Table struct {
	cfg *Config

	shortCalls   *shortCalls
	listings     base.Semaphore
	rosterReads  base.Semaphore
	grantQueries base.Semaphore // reads of revoked grants

	watches watchCount
	streams *streams
}

// New returns a Table whose background work stops with cfg.Life.
func New(cfg Config) *Table {
	t := &Table{
		cfg: &cfg, streams: newStreams(&cfg), listings: make(base.Semaphore, leader.MaxListings),
		rosterReads: make(base.Semaphore, maxRosterReads), grantQueries: make(base.Semaphore, maxGrantQueries),
	}
	t.shortCalls = newShortCalls(cfg.Life.Context(), cfg.Life.Go, t.askRemoteLeader)
	return t
}

// ClusterID returns the ID of the cluster whose locks t reads, or zero.
func (t *Table) ClusterID() wire.UUID { return t.cfg.Identity.ClusterID() }

// askShort makes one call to the leader, for which it expects a short reply. It uses the session's
// connection if there is one, because a dial costs many times more than the call.
func (t *Table) askShort(ctx context.Context, kind uint8, body []byte) ([]byte, error) {
	// The limit on concurrent reads protects the session's connection. The leader's own reads don't
	// use that connection, so they aren't limited.
	if t.cfg.Host.IsLeader() {
		return t.cfg.Host.AskLeader(ctx, kind, body)
	}
	return t.shortCalls.call(ctx, wire.BatchedCall{Kind: kind, Body: body})
}

// askRemoteLeader makes one call to the leader, on the session's connection if there is one.
func (t *Table) askRemoteLeader(ctx context.Context, kind uint8, body []byte) ([]byte, error) {
	if conn := t.cfg.Peers.LeaderConn(); conn != nil {
		return conn.Call(ctx, kind, body)
	}
	return t.cfg.Host.AskLeader(ctx, kind, body)
}
