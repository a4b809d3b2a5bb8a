// Package pgxfence is distlock.SQLGuard for programs that use pgx without database/sql:
//
//	var guard = pgxfence.Guard{Table: "public.distlock_fences"} // call CreateTable once
//
//	err := guard.Tx(ctx, pool, lock, func(tx pgx.Tx) error {
//		… // read and write with tx; for sqlc use queries.WithTx(tx)
//	})
//
// Both guards use the same table and the same statements, so a service may mix them.
package pgxfence

import (
	"context"
	"fmt"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/sqlfence"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
)

// Guard keeps the holder of a lost lock from writing to PostgreSQL. The zero value is ready to use.
// A Guard has no state and is safe for concurrent use.
type Guard struct {
	// Table names the table of fences with its schema. The default is "distlock_fences" in the
	// search path, which is safe only if all writers have the same search path.
	Table string
	// Options apply to each transaction, for example its isolation level.
	Options pgx.TxOptions
}

// DB begins transactions. *pgxpool.Pool and *pgx.Conn implement it. pgx.Tx does not, because a
// nested transaction could have read before the fence was admitted. For the same reason Tx rejects
// a connection with an open transaction.
type DB interface {
	BeginTx(ctx context.Context, options pgx.TxOptions) (pgx.Tx, error)
}

// Tx begins a transaction of db, admits lock's fence for all its keys before anything else, runs
// fn, and commits. It blocks until the transaction or ctx ends. lock must be exclusive, or the
// error matches distlock.ErrInvalid.
//
// Tx retries the whole transaction after a serialization failure or a deadlock, so fn may run
// several times. If fn returns another error or panics, Tx rolls back. The database ends a
// transaction that is idle for 10 s, so that a paused holder does not block newer ones. fn must not
// commit, roll back, or call Tx for the same key.
//
// The error matches distlock.ErrStaleFence if a newer holder has used the guard. Nothing is written
// then. If the connection breaks or ctx ends during the commit, the outcome is unknown.
func (g Guard) Tx(ctx context.Context, db DB, lock *distlock.Lock, fn func(tx pgx.Tx) error) error {
	table, err := sqlfence.NewTable(sqlfence.Postgres, g.Table)
	switch {
	case err != nil:
		return err
	case db == nil || lock == nil || fn == nil:
		return fmt.Errorf("%w pgxfence: the database, the lock or the function is nil", distlock.ErrInvalid)
	case inTransaction(db):
		return fmt.Errorf("%w pgxfence: the connection is in a transaction already; use a pool, or LockAll and one Tx", distlock.ErrInvalid)
	case lock.Mode() != distlock.Exclusive:
		return fmt.Errorf("%w lock of %q: a guard rejects all holders but the newest; take an exclusive lock",
			distlock.ErrInvalid, lock.Key())
	}
	return table.RetryTx(ctx, func() error {
		return pgx.BeginTxFunc(ctx, db, g.Options, func(tx pgx.Tx) error {
			if err := table.AdmitManaged(ctx, nativeTx{tx}, lock.Keys(), int64(lock.Fence())); err != nil {
				return err
			}
			return fn(tx)
		})
	})
}

// inTransaction reports whether db is a connection with an open transaction. PostgreSQL would
// ignore a second BEGIN, and the next COMMIT would end the outer transaction.
func inTransaction(db DB) bool {
	if pooled, ok := db.(interface{ Conn() *pgx.Conn }); ok {
		db = pooled.Conn()
	}
	const idle = 'I'
	conn, ok := db.(interface{ PgConn() *pgconn.PgConn })
	return ok && !conn.PgConn().IsClosed() && conn.PgConn().TxStatus() != idle
}

// Admit checks a fencing token inside a transaction that you manage yourself. Prefer [Guard.Tx],
// which also retries and sets an idle timeout.
//
// Call Admit before tx reads or writes any data, because earlier holders can still write until
// then. The error matches distlock.ErrStaleFence if a higher token has been admitted for key. An
// equal token is accepted, so a holder can write many times. Admit locks the key's row for the rest
// of tx. If another transaction has locked that row, Admit blocks until it is released or ctx is
// done.
//
// Admit sets no idle timeout, so a hung holder can block its successors indefinitely. Set one
// first:
//
//	SET LOCAL idle_in_transaction_session_timeout = '10s'
//
// Roll back after any error. If it wraps SQLSTATE 40001 or 40P01, retry the whole transaction with
// the same token. Rolling back to an earlier savepoint undoes Admit, so pass the outermost
// transaction.
func (g Guard) Admit(ctx context.Context, tx pgx.Tx, key string, fence distlock.Fence) error {
	return g.AdmitAll(ctx, tx, []string{key}, fence)
}

// AdmitAll is like [Guard.Admit] for 1 to 64 keys, with no extra round trips. It locks their rows
// in a fixed order and ignores duplicates. As with Admit, set an idle timeout first.
func (g Guard) AdmitAll(ctx context.Context, tx pgx.Tx, keys []string, fence distlock.Fence) error {
	if err := sqlfence.CheckArguments(ctx, keys, uint64(fence)); err != nil {
		return err
	}
	table, err := sqlfence.NewTable(sqlfence.Postgres, g.Table)
	switch {
	case err != nil:
		return err
	case tx == nil:
		return fmt.Errorf("%w pgxfence: the transaction is nil", distlock.ErrInvalid)
	}
	return table.Admit(ctx, nativeTx{tx}, keys, int64(fence))
}

// TableSQL returns the statement that creates the table, without a semicolon, for your migrations.
func (g Guard) TableSQL() (string, error) { return g.standard().TableSQL() }

// CreateTable creates the table or its columns if they are missing. Many processes may call it at
// once. It blocks until the table is complete or ctx ends. [distlock.SQLGuard.CreateTable] has the
// details.
func (g Guard) CreateTable(ctx context.Context, pool *pgxpool.Pool) error {
	db := stdlib.OpenDBFromPool(pool)
	defer db.Close() // pool stays open
	return g.standard().CreateTable(ctx, db)
}

// Prune removes the rows of keys that have admitted no fence for olderThan, and returns their
// number. Late writes are still rejected. Choose olderThan longer than any lock is held. Prune
// blocks until it is done or ctx ends. [distlock.SQLGuard.Prune] has the details.
func (g Guard) Prune(ctx context.Context, pool *pgxpool.Pool, olderThan time.Duration) (int64, error) {
	db := stdlib.OpenDBFromPool(pool)
	defer db.Close() // pool stays open
	return g.standard().Prune(ctx, db, olderThan)
}

func (g Guard) standard() distlock.SQLGuard {
	return distlock.SQLGuard{Dialect: distlock.Postgres, Table: g.Table}
}

// nativeTx adapts pgx to sqlfence.Tx.
type nativeTx struct{ tx pgx.Tx }

func (n nativeTx) Exec(ctx context.Context, query string, args ...any) error {
	_, err := n.tx.Exec(ctx, query, args...)
	return err
}

func (n nativeTx) Scan(ctx context.Context, query string, args []any, dest ...any) error {
	return n.tx.QueryRow(ctx, query, args...).Scan(dest...)
}
