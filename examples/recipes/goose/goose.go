// Package goose implements a migration locker for github.com/pressly/goose/v3. goose's own lockers
// need PostgreSQL or MySQL; this one works with any database.
//
// Provider.Up only acquires the lock if a migration is pending, so a process with an up-to-date
// schema can start during a lock outage.
//
// goose's interface can't report a lost lock, so the locker uses a Detached lock. If you would
// rather cancel the migration when the lock is lost, skip the locker and call Provider.Up from the
// migrations recipe.
//
// An expiry above SessionTTL needs a cluster with a Witness or a DataDir, or Up fails with
// distlock.ErrInvalid.
package goose

import (
	"context"
	"database/sql"
	"time"

	"github.com/godistlock/distlock"
)

// maxWait overrides any short Wait in Config.Defaults, so that only the context limits the wait.
const maxWait = 30 * 24 * time.Hour

// Locker implements goose's lock.Locker. Pass it to goose.WithLocker, and use a separate Locker for
// each provider.
type Locker struct {
	cluster *distlock.Cluster
	expiry  time.Duration
	lock    *distlock.Lock // the provider serializes its calls
}

// NewLocker returns a Locker that excludes other processes until the migrations finish or expiry
// elapses, even if this process is paused or partitioned. A crash blocks them until the lock
// expires, and so does calling Cluster.Leave before Up has returned.
//
// Choose expiry so that your longest call to Up finishes within 80% of it. If Up takes longer, or
// the process loses its session, Up's error matches distlock.ErrNotHeld. The migrations were still
// applied, but may have overlapped with another process's.
func NewLocker(cluster *distlock.Cluster, expiry time.Duration) *Locker {
	return &Locker{cluster: cluster, expiry: expiry}
}

// Lock blocks until it acquires the migration lock or ctx is cancelled.
func (l *Locker) Lock(ctx context.Context, _ *sql.DB) error {
	lock, err := l.cluster.Lock(ctx, "goose", distlock.Detached(l.expiry), distlock.Wait(maxWait))
	if err == nil {
		l.lock = lock
	}
	return err
}

// Unlock waits for the release even if ctx is cancelled. A program usually exits after a cancelled
// migration, and an undelivered release would block the key until it expires.
func (l *Locker) Unlock(ctx context.Context, _ *sql.DB) error {
	return l.lock.Unlock(context.WithoutCancel(ctx))
}
