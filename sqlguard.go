package distlock

import (
	"context"
	"database/sql"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/sqlfence"
)

// SQLGuard keeps the holder of a lost lock from writing to your database. It stores the greatest
// fence of each key in a table there. Call CreateTable once, then Tx for each transaction:
//
//	err := guard.Tx(ctx, db, lock, func(tx *sql.Tx) error {
//		… // read and write with tx
//	})
//
// All code that writes the data of a key must use a guard with the same Table. Locks of different
// Groups need different tables. A SQLGuard has no state and is safe for concurrent use.
type SQLGuard struct {
	Dialect Dialect

	// Table names the table, optionally with its schema ("app.fences"), in ASCII letters, digits and
	// underscores. The database reads it like an unquoted name, but reserved words are allowed.
	// The default is "distlock_fences". In PostgreSQL, name the schema: otherwise services with
	// different search paths may use different tables, and accept each other's late writes.
	Table string
}

// Dialect is a database's kind of SQL.
type Dialect string

// MySQL is MariaDB's dialect too. SQLite must be 3.24 or later.
const (
	Postgres Dialect = "postgres"
	MySQL    Dialect = "mysql"
	SQLite   Dialect = "sqlite"
)

// SQLTx has the methods of *sql.Tx that SQLGuard calls.
type SQLTx interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

func (g SQLGuard) table() (sqlfence.Table, error) {
	return sqlfence.NewTable(string(g.Dialect), g.Table)
}

// TableSQL returns the statement that creates the table, without a semicolon, for your migrations.
// Call CreateTable at startup anyway: it adds the row for the floor (see Prune).
func (g SQLGuard) TableSQL() (string, error) {
	table, err := g.table()
	if err != nil {
		return "", err
	}
	return table.CreateSQL(), nil
}

// CreateTable creates the table if it is missing, and adds the columns that an existing table
// lacks. If nothing is missing, it needs no right to create or change a table. Many
// processes may call it at once. It blocks until the table is complete or ctx ends. If it cannot
// add a column, the error has the statements for your migrations, as have those of Admit and Prune.
//
// tx may be a *sql.DB. Prefer that: MySQL and MariaDB commit a transaction when it changes a table.
// Also, a new column waits for all open transactions of the table, and later ones wait behind it.
// With a *sql.DB, CreateTable lets them pass after a second and tries again.
func (g SQLGuard) CreateTable(ctx context.Context, tx SQLTx) error {
	table, err := g.table()
	if err != nil {
		return err
	}
	return table.Create(ctx, tx)
}

// Admit checks a fencing token inside a transaction that you manage yourself. Prefer [SQLGuard.Tx],
// which also retries and sets an idle timeout.
//
// Call Admit before tx reads or writes any data, because earlier holders can still write until
// then. The error matches ErrStaleFence if a higher token has been admitted for key. An equal token
// is accepted, so a holder can write many times. Admit locks the key's row for the rest of tx, at
// every isolation level. If another transaction has locked that row, Admit blocks until it is
// released or ctx is done.
//
// Admit sets no idle timeout, so a hung holder can block its successors indefinitely. Set one
// first: idle_in_transaction_session_timeout in PostgreSQL, idle_transaction_timeout in MariaDB, or
// wait_timeout in MySQL.
//
// Roll back after any error. Retry the whole transaction with the same token if the error wraps
// 40001 or 40P01 (PostgreSQL), 1213, 1205 or 1020 (MySQL and MariaDB), or SQLITE_BUSY. In MariaDB
// even a single key can deadlock, if its first transaction rolls back while two others are waiting.
//
// The error matches ErrInvalid if tx can begin transactions but has no Commit method, like *sql.DB,
// *sql.Conn and GORM's pool. Admit cannot detect a pool whose wrapper hides BeginTx.
//
// Rolling back to an earlier savepoint undoes Admit. In MySQL and MariaDB, a transaction that reads
// before Admit keeps its old snapshot; reread with SELECT … FOR UPDATE.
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

// Prune removes the rows of keys that have admitted no fence for olderThan, by the database's
// clock, and returns their number. It keeps the greatest removed fence as a floor. A key without a
// row rejects fences below the floor, so a late write is still rejected.
//
// Choose olderThan longer than any lock is held, for example a day. Otherwise a rightful holder may
// get ErrStaleFence and has to take its lock again. A negative olderThan is ErrInvalid.
//
// Prune reads the whole table and removes rows in small transactions. It may run beside other
// calls. It blocks until it is done or ctx ends. After an error, call it again. MariaDB must be
// 10.6 or later.
//
// In MySQL and MariaDB, Prune waits for running transactions that have used a new key, and others
// with new keys wait behind it. MySQL must be 8.0 or later.
//
// If the table was created without the column admitted_at, or has rows without that time, its
// writers may not read the floor. Prune then first adds a trigger that checks it for them. See
// https://github.com/godistlock/distlock/blob/main/cmd/distlock-convert/README.md#sql-fences.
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

var errNoDB = fmt.Errorf("%w SQLGuard: there is no database (nil)", ErrInvalid)

// StaleIfNone checks a write to a table that has a fence column of its own. It returns err if that
// is not nil, and ErrStaleFence if the statement affected no row.
//
//	ALTER TABLE stock ADD COLUMN fence BIGINT NOT NULL DEFAULT 0
//
//	err := distlock.StaleIfNone(db.ExecContext(ctx,
//		"UPDATE stock SET count = $1, fence = $2 WHERE sku = $3 AND fence <= $2",
//		count, lock.Fence(), sku))
//
// Use SQLGuard.Tx instead if the write depends on a read. These rules apply here:
//   - Each statement writes one row. Of several rows, some may be stale without an error.
//   - Each write of the row both sets and compares the fence, and the column is NOT NULL.
//   - The row exists. A missing row looks stale, so insert it first with fence 0.
//   - For MySQL and MariaDB the driver has clientFoundRows=true. Otherwise a write that changes
//     nothing looks stale.
//
// At REPEATABLE READ and above the database may ask for a retry instead; see SQLGuard.Admit.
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

// Tx begins a transaction of db, admits lock's fence for all its keys before anything else, runs
// fn, and commits. Earlier holders cannot write after that, even if they were paused. Tx blocks
// until the transaction or ctx ends. lock must be exclusive, or the error matches ErrInvalid.
//
// Tx retries the whole transaction, with the same fence, after a serialization failure, a deadlock
// and a busy database. So fn may run several times and should only use tx. If fn returns another
// error or panics, Tx rolls back. fn must close its rows and return the error of each statement.
// It must not commit, roll back, or call Tx for the same key. Inside Do, LockFrom returns the lock.
//
// The error matches ErrStaleFence if a newer holder of one of the keys has used the guard. Nothing
// is written then. If lock is still held, the log and the dashboard report that, as for Cluster.Do.
// If the connection breaks or ctx ends during the commit, the outcome is unknown.
//
// The database ends a transaction that is idle for 10 s, so that a paused holder does not block
// newer ones. So fn must not wait that long for another service. This needs PostgreSQL, MariaDB
// 10.3 or MySQL 8.0. SQLite has no such limit: a paused writer blocks all others.
//
// PostgreSQL limits a pause within a large result only from version 12, over TCP, on Linux. A pause
// while the client sends (COPY FROM, a batch, a large argument) has no limit there; from version
// 17, set transaction_timeout.
//
// Tx works behind PgBouncer in any mode but statement pooling. With pgx, set
// default_query_exec_mode=exec there, unless PgBouncer tracks prepared statements. In MySQL and
// MariaDB, Tx sets session variables before the transaction and restores them afterwards, so a
// proxy must keep one server connection for that time.
func (g SQLGuard) Tx(ctx context.Context, db *sql.DB, lock *Lock, fn func(tx *sql.Tx) error) error {
	table, err := g.table()
	switch {
	case err != nil:
		return err
	case db == nil:
		return errNoDB
	case lock == nil:
		return fmt.Errorf("%w SQLGuard: there is no lock (nil)", ErrInvalid)
	case fn == nil:
		return fmt.Errorf("%w SQLGuard: there is no function to run in the transaction (nil)", ErrInvalid)
	case lock.Mode() != Exclusive:
		return fmt.Errorf("%w lock of %q: a guard rejects all holders but the newest; take an exclusive lock", ErrInvalid, lock.Key())
	}
	return table.RunTx(ctx, db, func(tx *sql.Tx) error {
		if err := table.AdmitManaged(ctx, sqlfence.Standard(tx), lock.Keys(), int64(lock.Fence())); err != nil {
			lock.grant.NoteError(err)
			return err
		}
		return fn(tx)
	})
}
