package distlock

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/sqlfence"
)

// SQLGuard stops a process that has lost its lock from writing to your database. It records each
// key's highest fencing token in a table. Call CreateTable once, then [SQLGuard.Tx] for each
// transaction. Read the [duties] of fencing, and look up the settings for your [database].
//
// A SQLGuard is stateless and safe for concurrent use. As with your own queries, database/sql and
// the driver may still use a method's context after the call has returned.
//
// [duties]: https://github.com/godistlock/distlock/blob/main/docs/guarantees.md#rule-2-use-a-guard
// [database]: https://github.com/godistlock/distlock/blob/main/docs/databases.md
type SQLGuard struct {
	Dialect Dialect

	// Table is the table's name, made of ASCII letters, digits and underscores. It is treated as an
	// unquoted identifier, except that reserved words are allowed. The default is "distlock_fences".
	// In PostgreSQL, include the schema, as in "app.fences", so that all writers use the same table.
	Table string
}

// Dialect identifies a SQL dialect.
type Dialect string

// Use MySQL for MariaDB too. Servers that are merely compatible are not supported, and some are
// unsafe; see https://github.com/godistlock/distlock/blob/main/docs/databases.md#servers.
const (
	Postgres Dialect = "postgres"
	MySQL    Dialect = "mysql"
	SQLite   Dialect = "sqlite"
)

// SQLTx is the subset of *sql.Tx that SQLGuard uses.
type SQLTx interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

func (g SQLGuard) table() (sqlfence.Table, error) {
	return sqlfence.NewTable(string(g.Dialect), g.Table)
}

// TableSQL returns the CREATE TABLE statement for your migrations, without a trailing semicolon.
// Use it unchanged, and still call [SQLGuard.CreateTable] at startup.
func (g SQLGuard) TableSQL() (string, error) {
	table, err := g.table()
	if err != nil {
		return "", err
	}
	return table.CreateSQL(), nil
}

// CreateTable creates the table, or adds what an existing one lacks. It needs no DDL privileges if
// the table is up to date, and many processes may call it concurrently. It blocks until the table
// is ready or ctx is done.
//
// Pass a *sql.DB as tx if you can. Adding a column blocks other transactions while it waits for the
// open ones, and only with a *sql.DB can CreateTable back off to let them through.
//
// The error matches ErrInvalid if the table is [unsafe], so that it would accept stale writes. If
// SQL can fix the table, the error includes it. In your own transaction, you may also get a
// retryable error; see [SQLGuard.Admit].
//
// [unsafe]: https://github.com/godistlock/distlock/blob/main/docs/databases.md#unsafe-tables
func (g SQLGuard) CreateTable(ctx context.Context, tx SQLTx) error {
	table, err := g.table()
	if err != nil {
		return err
	}
	return table.Create(ctx, tx)
}

// Admit checks a fencing token inside a transaction that you manage yourself. Prefer [SQLGuard.Tx],
// which also retries, sets an idle timeout, and rejects a lock that has ended.
//
// Set an [idle timeout] first, or a hung holder can block its successors indefinitely. Call Admit
// before tx reads or writes any data, because earlier holders can still write until then. Rolling
// back to an earlier savepoint undoes Admit.
//
// Admit locks the key's row for the rest of tx. If another transaction has locked that row, Admit
// blocks until it is released or ctx is done.
//
// The error matches ErrStaleFence if a higher token has been admitted for key. It matches
// ErrInvalid if tx is a pool or a connection, unless a wrapper hides its BeginTx method. Roll back
// after any error. After a [conflict], retry the whole transaction with the same token.
//
// [idle timeout]: https://github.com/godistlock/distlock/blob/main/docs/databases.md#idle-timeouts
// [conflict]: https://github.com/godistlock/distlock/blob/main/docs/databases.md#errors-to-retry
func (g SQLGuard) Admit(ctx context.Context, tx SQLTx, key string, fence Fence) error {
	return g.AdmitAll(ctx, tx, []string{key}, fence)
}

// AdmitAll is like [SQLGuard.Admit] for 1 to 64 keys, with no extra round trips. It locks their
// rows in a fixed order and ignores duplicates. As with Admit, set an idle timeout first.
func (g SQLGuard) AdmitAll(ctx context.Context, tx SQLTx, keys []string, fence Fence) error {
	if err := sqlfence.CheckArguments(ctx, keys, uint64(fence)); err != nil {
		return err
	}
	table, err := g.table()
	if err != nil {
		return err
	}
	return table.AdmitStandard(ctx, tx, keys, int64(fence))
}

// Prune deletes the rows of keys that have not admitted a token for olderThan, by the database's
// clock, and returns how many it deleted. The highest deleted token becomes the floor. A key with
// no row rejects tokens below the floor, so stale writes still fail.
//
// Set olderThan to longer than any lock is held, such as a day. Otherwise a legitimate holder may
// get ErrStaleFence and have to reacquire its lock. A negative olderThan returns ErrInvalid.
//
// Prune scans the whole table and deletes in small transactions. It can run concurrently with other
// calls, and blocks until it finishes or ctx is done. If it fails, call it again.
func (g SQLGuard) Prune(ctx context.Context, db *sql.DB, olderThan time.Duration) (int64, error) {
	table, err := g.table()
	switch {
	case err != nil:
		return 0, err
	case db == nil:
		return 0, errNoDB
	case olderThan < 0:
		return 0, fmt.Errorf("%w olderThan %s: it must not be negative", ErrInvalid, olderThan)
	}
	return table.Prune(ctx, db, olderThan)
}

var errNoDB = fmt.Errorf("%w SQLGuard: the database is nil", ErrInvalid)

// StaleIfNone checks a write to a table that has its own fencing token column. It returns err if
// err is non-nil, and ErrStaleFence if no rows were affected.
//
//	ALTER TABLE stock ADD COLUMN fence BIGINT NOT NULL DEFAULT 0
//
//	err := distlock.StaleIfNone(db.ExecContext(ctx,
//		"UPDATE stock SET count = $1, fence = $2 WHERE sku = $3 AND fence <= $2",
//		count, lock.Fence(), sku))
//
// If the write depends on a read, use [SQLGuard.Tx] instead. Otherwise, follow these rules:
//   - Write one row per statement. With several, a stale row can go unnoticed.
//   - Set and compare the token in every write to the row, and make the column NOT NULL.
//   - Insert the row first, with token 0, because a missing row looks stale.
//   - Check the settings for your [driver], and retry after a conflict as with [SQLGuard.Admit].
//
// [driver]: https://github.com/godistlock/distlock/blob/main/docs/databases.md#drivers
func StaleIfNone(res sql.Result, err error) error {
	if err != nil {
		return err
	}
	rows, err := res.RowsAffected()
	switch {
	case err != nil:
		return fmt.Errorf("counting the written rows: %w", err)
	case rows == 0:
		return fmt.Errorf("%w: the row has a newer fence, or does not exist", ErrStaleFence)
	}
	return nil
}

// Tx starts a transaction, admits the lock's fencing token for all of its keys, runs fn, and
// commits. From then on, earlier holders cannot write, even if they were paused. Inside Do or a
// job, get the lock from [LockFrom].
//
// Tx retries after a conflict with another transaction, so fn may run more than once. If fn returns
// any other error or panics, Tx rolls back. Follow these rules in fn:
//   - Use only tx, and pass ctx to every statement. Otherwise an unresponsive database blocks Tx.
//   - Close all rows, and return every statement's error.
//   - Don't commit, roll back, run DDL, or call Tx for the same key.
//   - Don't leave the transaction idle for 10 seconds, or the [database] may abort it.
//
// Tx blocks until the transaction finishes or ctx is done, but always waits for fn. A commit or
// rollback in progress gets one more second. If a commit times out or its connection breaks, the
// outcome is unknown.
//
// If the lock has ended, or a newer holder has used the guard, nothing is written. The error then
// matches ErrStaleFence. If ctx is the lock's context, you may get that context's error instead.
// The error matches ErrInvalid unless the lock is exclusive. See also the [rare cases].
//
// [database]: https://github.com/godistlock/distlock/blob/main/docs/databases.md#the-guard
// [rare cases]: https://github.com/godistlock/distlock/blob/main/docs/fencing.md#rare-cases
func (g SQLGuard) Tx(ctx context.Context, db *sql.DB, lock *Lock, fn func(tx *sql.Tx) error) error {
	table, err := g.table()
	switch {
	case err != nil:
		return err
	case db == nil:
		return errNoDB
	case lock == nil:
		return fmt.Errorf("%w SQLGuard: the lock is nil", ErrInvalid)
	case fn == nil:
		return fmt.Errorf("%w SQLGuard: the function is nil", ErrInvalid)
	case lock.Mode() != Exclusive:
		return errNotExclusive(lock)
	}
	var admitErr error
	defer func() { jobs.CancelIfRejected(lock, admitErr) }() // after the rollback
	return table.RunTx(ctx, db, func(tx *sql.Tx) error {
		admitErr = table.AdmitManaged(ctx, sqlfence.Standard(tx), lock.Keys(), int64(lock.Fence()))
		if admitErr != nil {
			lock.grant.NoteError(admitErr)
			return admitErr
		}
		return sqlfence.WhileHeld(ctx, lock, func() error { return fn(tx) })
	})
}

// The published pgxfence adapter reaches checkHeld through this variable, because it can't call an
// unexported method. The variable never changes afterwards, so it is no global state.
func init() {
	sqlfence.CheckHeld = func(ctx context.Context, l sqlfence.Lock) error { return l.(*Lock).checkHeld(ctx) }
}

// confirmTimeout is how long a guarded transaction waits for the leader to confirm a detached lock.
// It allows for an election, and is well below the 10 s for which the transaction may be idle.
const confirmTimeout = 5 * time.Second

// checkHeld returns an error unless l is still held exclusively. It only blocks for a detached lock
// whose Done has closed, because Cluster.Extend may have kept that lock alive.
func (l *Lock) checkHeld(ctx context.Context) error {
	standing := l.grant.Standing()
	switch {
	case !standing.IsExclusive:
		return errNotExclusive(l)
	case standing.Ended == nil:
		return nil
	case errors.Is(standing.Ended, ErrClosed) && l.cluster.state.HasFailed():
		return fmt.Errorf("%w: this process no longer holds the lock on %q, because its Cluster has failed (%w); fix that error, and restart the process",
			ErrStaleFence, l.Key(), standing.Ended)
	case errors.Is(standing.Ended, ErrClosed):
		return fmt.Errorf("%w: this process no longer holds the lock on %q (%w); finish the work before Leave or Close", ErrStaleFence, l.Key(), standing.Ended)
	case standing.MayRemain && l.cluster.table != nil: // distlocktest.NewLocker has only a session
		remains, err := l.remainsDetached(ctx)
		if err != nil {
			return fmt.Errorf("%w: the detached lock on %q may have ended (%w), and the cluster can't confirm it: %w",
				ErrStaleFence, l.Key(), standing.Ended, err)
		}
		if remains {
			return nil
		}
	}
	return fmt.Errorf("%w: the lock on %q has ended (%w); reacquire it", ErrStaleFence, l.Key(), standing.Ended)
}

// remainsDetached asks the leader whether it still has l's grant. The token alone doesn't tell,
// because Adopt keeps it while a voter runs an older release. An adopted lock is no longer
// detached, though.
func (l *Lock) remainsDetached(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	holders, err := l.cluster.Holders(ctx, l.Key())
	return slices.ContainsFunc(holders, func(h Holder) bool { return h.Fence == l.Fence() && h.Detached }), err
}

func errNotExclusive(l *Lock) error {
	return fmt.Errorf("%w lock on %q: a guard accepts only the newest holder; acquire an exclusive lock", ErrInvalid, l.Key())
}
