// Package migrations runs schema migrations in one process at a time. The first process applies
// them; the others wait for it and then find nothing left to do.
//
// Migrate after distlock.Join, and before you accept requests. Joining can involve waiting for a
// takeover, so if your service must answer probes in the meantime, use distlock.Start and serve
// Cluster.Handler while you migrate. Its probes know nothing of the migration, so they pass while
// it runs. Keep traffic away with a readiness check of your own, such as a probe of your public
// port that you only open afterwards.
//
// Fencing tokens can't protect a schema, so keep your migration tool's own lock if it has one.
package migrations

import (
	"context"
	"time"

	"github.com/godistlock/distlock"
)

const (
	key = "migrations"

	// limit overrides any short Wait or TTL in Config.Defaults. It must exceed your longest migration.
	limit = 24 * time.Hour
)

// Run calls up while holding the migration lock, and cancels up's context if the lock is lost. Use
// it only if that really stops the migration. Otherwise, use [RunDetached].
func Run(ctx context.Context, cluster *distlock.Cluster, up func(context.Context) error) error {
	return cluster.Do(ctx, key, func(ctx context.Context, _ distlock.Fence) error {
		return up(ctx)
	}, distlock.Wait(limit), distlock.TTL(limit))
}

// RunDetached is [Run] for migrations that can't be cancelled, either because the tool takes no
// context or because the database keeps executing a statement after its client disconnects.
//
// The key stays locked until up returns or expiry elapses, even if this process is paused or
// partitioned. A crash blocks the other processes until the lock expires, and so does calling
// Cluster.Leave before RunDetached has returned.
//
// Choose expiry so that your longest migration finishes within 80% of it. If up takes longer, or
// the process loses its session, the error matches distlock.ErrNotHeld. That doesn't mean that up
// was interrupted, only that it may have overlapped with another process's migration.
//
// An expiry above SessionTTL needs a cluster with a Witness or a DataDir, or RunDetached fails with
// distlock.ErrInvalid.
func RunDetached(ctx context.Context, cluster *distlock.Cluster, expiry time.Duration, up func() error) error {
	return cluster.Do(ctx, key, func(context.Context, distlock.Fence) error {
		return up()
	}, distlock.Wait(limit), distlock.Detached(expiry))
}
