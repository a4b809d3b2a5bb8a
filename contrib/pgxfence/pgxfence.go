// Package pgxfence provides [distlock.SQLGuard] for programs that use pgx without database/sql:
//
//	var guard = pgxfence.Guard{Table: "public.distlock_fences"} // call CreateTable once
//
//	err := guard.Tx(ctx, pool, lock, func(tx pgx.Tx) error {
//		… // pass ctx to every statement on tx; for sqlc use queries.WithTx(tx)
//	})
//
// The two guards use the same table and statements, so a service can mix them.
package pgxfence

import (
	"context"
	"fmt"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/sqlfence"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
)

// Guard stops a process that has lost its lock from writing to PostgreSQL. The zero value is ready
// to use. A Guard is stateless and safe for concurrent use.
type Guard struct {
	// Table is the schema-qualified name of the fencing token table. The default is an unqualified
	// "distlock_fences", which depends on the search path; see
	// https://github.com/godistlock/distlock/blob/main/docs/databases.md#postgresql-schemas.
	Table string
	// Options configures the transactions that Tx starts, such as their isolation level.
	Options pgx.TxOptions
}

// DB starts transactions. It is implemented by *pgxpool.Pool and *pgx.Conn, but not by pgx.Tx,
// because an outer transaction could have read data before the token was admitted. For the same
// reason, Tx rejects a connection with an open transaction.
type DB interface {
	BeginTx(ctx context.Context, options pgx.TxOptions) (pgx.Tx, error)
}

// Tx starts a transaction, admits the lock's fencing token for all of its keys, runs fn, and
// commits. It blocks until the transaction finishes or ctx is done. The lock must be exclusive, or
// the error matches distlock.ErrInvalid.
//
// Tx sends BEGIN in one batch with the guard's statement, so a key that already has a row costs no
// extra round trip. A tracer only sees those two statements if it implements pgx.BatchTracer. If db
// is your own type, or Options has a BeginQuery, Tx calls db.BeginTx and takes one more round trip.
//
// fn must pass ctx to every statement. Tx cannot interrupt one that has another context, so an
// unresponsive database would block Tx and keep the key locked.
//
// Tx retries the whole transaction on a serialization failure or a deadlock, so fn may run more
// than once. If fn returns any other error or panics, Tx rolls back. A 10-second idle timeout keeps
// a paused holder from blocking its successors. fn must not commit, roll back, or call Tx for the
// same key.
//
// If the lock has ended or a newer holder has used the guard, nothing is written and the error
// matches distlock.ErrStaleFence. See [distlock.SQLGuard.Tx] for a Detached lock that has outlived
// its Done channel.
//
// If the connection breaks during the commit, the outcome is unknown. The same applies if the
// commit hasn't finished one second after ctx is done.
//
// If the lock belongs to a job, a rejected token also cancels and fails that run, so that the next
// run gets a new token; see [distlock.Cluster.RunSingleton].
func (g Guard) Tx(ctx context.Context, db DB, lock *distlock.Lock, fn func(tx pgx.Tx) error) error {
	table, err := sqlfence.NewTable(sqlfence.Postgres, g.Table)
	switch {
	case err != nil:
		return err
	case db == nil || lock == nil || fn == nil:
		return fmt.Errorf("%w pgxfence: the database, the lock or the function is nil", distlock.ErrInvalid)
	case inTransaction(db):
		return fmt.Errorf("%w pgxfence: the connection is already in a transaction; use a pool, or LockAll with a single Tx", distlock.ErrInvalid)
	case lock.Mode() != distlock.Exclusive:
		return fmt.Errorf("%w lock on %q: a guard accepts only the newest holder; acquire an exclusive lock",
			distlock.ErrInvalid, lock.Key())
	}
	var admitErr error
	defer func() { jobs.CancelIfRejected(lock, admitErr) }() // after the rollback
	return table.RetryTx(ctx, func() error {
		managed, err := newManagedTx(ctx, db, g.Options)
		if err != nil {
			return err
		}
		defer managed.close(ctx)
		admitErr = table.AdmitManaged(ctx, managed, lock.Keys(), int64(lock.Fence()))
		if admitErr != nil {
			return admitErr
		}
		if err := sqlfence.WhileHeld(ctx, lock, func() error { return fn(managed.tx) }); err != nil {
			return err
		}
		return sqlfence.Commit(ctx, managed.tx.Commit)
	})
}

// inTransaction reports whether db is a connection with an open transaction. PostgreSQL would
// ignore our BEGIN, and our COMMIT would then commit the outer transaction.
func inTransaction(db DB) bool {
	if pooled, ok := db.(interface{ Conn() *pgx.Conn }); ok {
		db = pooled.Conn()
	}
	const idle = 'I'
	conn, ok := db.(interface{ PgConn() *pgconn.PgConn })
	return ok && !conn.PgConn().IsClosed() && conn.PgConn().TxStatus() != idle
}

// Admit checks a fencing token inside a transaction that you manage yourself. Prefer [Guard.Tx],
// which also retries, sets an idle timeout, and rejects a lock that has ended.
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

// TableSQL returns the CREATE TABLE statement for your migrations, without a trailing semicolon.
func (g Guard) TableSQL() (string, error) { return g.standard().TableSQL() }

// CreateTable creates the table or adds any missing columns. Many processes may call it
// concurrently. It blocks until the table is ready or ctx is done. It returns distlock.ErrInvalid
// for a table that would accept stale writes. See [distlock.SQLGuard.CreateTable] for details.
func (g Guard) CreateTable(ctx context.Context, pool *pgxpool.Pool) error {
	db := stdlib.OpenDBFromPool(pool)
	defer db.Close() // pool stays open
	return g.standard().CreateTable(ctx, db)
}

// Prune deletes the rows of keys that have not admitted a token for olderThan, and returns how many
// it deleted. Stale writes still fail. Set olderThan to longer than any lock is held. Prune blocks
// until it finishes or ctx is done. See [distlock.SQLGuard.Prune] for details.
func (g Guard) Prune(ctx context.Context, pool *pgxpool.Pool, olderThan time.Duration) (int64, error) {
	db := stdlib.OpenDBFromPool(pool)
	defer db.Close() // pool stays open
	return g.standard().Prune(ctx, db, olderThan)
}

func (g Guard) standard() distlock.SQLGuard {
	return distlock.SQLGuard{Dialect: distlock.Postgres, Table: g.Table}
}
