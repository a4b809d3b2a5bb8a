// Package gorm runs GORM inside a transaction that distlock.SQLGuard manages. If your application
// begins its own transactions, see the transactions recipe instead.
package gorm

import (
	"context"
	"database/sql"

	"gorm.io/gorm"

	"github.com/godistlock/distlock"
)

// Tx calls fn in a transaction that has admitted lock's fencing token. It commits, retries and
// rejects stale tokens as [distlock.SQLGuard.Tx] does.
//
// Load your models inside fn, so that they are read after the token is checked. Every statement
// must stay in the guard's transaction, so don't call Begin, Commit, Rollback, Connection or DB.
// Transaction is safe, because it uses a savepoint. The session bypasses the PrepareStmt cache.
func Tx(ctx context.Context, guard distlock.SQLGuard, orm *gorm.DB, lock *distlock.Lock, fn func(*gorm.DB) error) error {
	db, err := orm.DB()
	if err != nil {
		return err
	}
	return guard.Tx(ctx, db, lock, func(tx *sql.Tx) error {
		session := orm.WithContext(ctx) // a copy, so orm is unchanged
		session.Statement.ConnPool, session.ConnPool = tx, tx
		return fn(session)
	})
}
