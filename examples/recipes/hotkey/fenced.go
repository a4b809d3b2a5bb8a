package hotkey

import (
	"context"
	"database/sql"
	"time"

	"github.com/godistlock/distlock"
)

// A batch serves many requests, so it has its own time limits instead of one request's deadline.
const (
	maxWait = 2 * time.Second
	maxHold = 5 * time.Second
)

// Transact runs fn in a transaction that has exclusive access to sku, and returns nil if the
// transaction committed. It may roll back and call fn again. It must enforce its own timeout.
type Transact func(ctx context.Context, sku string, fn func(context.Context, *sql.Tx) error) error

// Fenced returns a Transact that locks the SKU and has guard check the lock's fencing token.
func Fenced(locks distlock.Locker, guard distlock.SQLGuard, db *sql.DB) Transact {
	return func(ctx context.Context, sku string, fn func(context.Context, *sql.Tx) error) error {
		committed := false
		err := locks.Do(ctx, sku, func(ctx context.Context, _ distlock.Fence) error {
			err := guard.Tx(ctx, db, distlock.LockFrom(ctx), func(tx *sql.Tx) error { return fn(ctx, tx) })
			committed = err == nil
			return err
		}, distlock.Wait(maxWait), distlock.TTL(maxHold), distlock.AsyncUnlock())
		if committed {
			return nil // a fenced commit stands, even if Do reports that the lock was lost
		}
		return err
	}
}
