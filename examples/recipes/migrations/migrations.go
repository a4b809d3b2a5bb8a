// Package migrations runs schema migrations in one process at a time. The first process applies
// them; the others wait for it and then find nothing left to do.
//
// A process that finds no pending migration skips the lock. It can therefore start during a lock
// outage, and serve the routes that need no locks. For that, create the Cluster with
// distlock.Start, and don't call WaitReady first. Join and WaitReady always wait for the cluster,
// while Run only does if it needs the lock. If /startupz is your startup probe, as in the
// Kubernetes example, a new pod still gets no traffic until locks are back.
//
// Migrate before you accept requests, and serve Cluster.Handler in the meantime if your service
// must answer probes. They know nothing of the migration, so they pass while it runs. Keep traffic
// away with a readiness check of your own, such as a probe of your public port that you only open
// afterwards.
//
// Fencing tokens can't protect a schema, so keep your migration tool's own lock if it has one.
package migrations

import (
	"context"
	"database/sql"
	"time"

	"github.com/godistlock/distlock"
)

const (
	key = "migrations"

	// limit overrides any short Wait or TTL in Config.Defaults. It must exceed your longest migration.
	limit = 24 * time.Hour
)

// Check reports whether a migration is pending. One that has begun but not finished must count as
// pending, or this process could start on a half-migrated schema.
//
// A Check first runs without the lock, so it must only read. goose's HasPending and
// golang-migrate's constructors create their version table, so query that table directly.
//
// An error counts as pending, because a new database has no version table. The migration tool then
// decides, so it must skip the migrations that were already applied.
type Check func(context.Context) (isPending bool, err error)

// GolangMigrateCheck returns a Check for golang-migrate. latest is the number of the last migration
// that this release contains.
func GolangMigrateCheck(db *sql.DB, latest int64) Check {
	return func(ctx context.Context) (bool, error) {
		var version int64
		var isDirty bool // the migration with that version has begun, but not finished
		err := db.QueryRowContext(ctx, "SELECT version, dirty FROM schema_migrations").Scan(&version, &isDirty)
		return version < latest || isDirty, err
	}
}

// Run calls up while holding the migration lock, unless check finds nothing pending. It cancels
// up's context if the lock is lost. Use it only if that really stops the migration. Otherwise, use
// [RunDetached].
func Run(ctx context.Context, cluster *distlock.Cluster, check Check, up func(context.Context) error) error {
	return migrate(ctx, cluster, check, up, distlock.TTL(limit))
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
// distlock.ErrInvalid as soon as a migration is pending.
func RunDetached(ctx context.Context, cluster *distlock.Cluster, expiry time.Duration, check Check, up func() error) error {
	return migrate(ctx, cluster, check, func(context.Context) error { return up() }, distlock.Detached(expiry))
}

func migrate(ctx context.Context, cluster *distlock.Cluster, check Check, up func(context.Context) error, expiry distlock.LockOption) error {
	if isUpToDate(ctx, check) {
		return nil
	}
	return cluster.Do(ctx, key, func(ctx context.Context, _ distlock.Fence) error {
		if isUpToDate(ctx, check) { // another process has migrated while we waited
			return nil
		}
		if err := ctx.Err(); err != nil { // don't begin a migration that can't be cancelled
			return err
		}
		return up(ctx)
	}, distlock.Wait(limit), expiry)
}

func isUpToDate(ctx context.Context, check Check) bool {
	isPending, err := check(ctx)
	return err == nil && !isPending
}
