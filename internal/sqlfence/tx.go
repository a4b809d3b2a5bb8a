package sqlfence

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// RunTx runs fn in a transaction and commits it, retrying like RetryTx. Except in SQLite, the
// transaction has an idle timeout. fn must call AdmitManaged first, because in PostgreSQL that call
// sets the timeout.
func (t Table) RunTx(ctx context.Context, db *sql.DB, fn func(tx *sql.Tx) error) error {
	return t.RetryTx(ctx, func() error {
		switch t.dialect {
		case MySQL:
			return t.attemptMySQL(ctx, db, fn)
		case Postgres:
			return t.attemptPostgres(ctx, db, fn)
		}
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		return t.attempt(ctx, tx, fn, func(bool) {})
	})
}

// attemptPostgres calls attempt with a transaction that ctx can interrupt until fn returns, but not
// during the commit. A driver would send a cancel request, which makes the server stop waiting for
// its standby and report success. The commit is only cancelled once finish has given up on it.
func (t Table) attemptPostgres(ctx context.Context, db *sql.DB, fn func(tx *sql.Tx) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	own, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := base.NewSpawner().AfterDone(ctx, cancel)
	defer stop()
	tx, err := db.BeginTx(withDeadlineOf{own, ctx}, nil)
	if err == nil {
		err = t.attempt(ctx, tx, func(tx *sql.Tx) error {
			defer stop() // if that is too late, ctx is done, and run doesn't commit
			return fn(tx)
		}, func(bool) {})
	}
	if own.Err() != nil && errors.Is(err, context.Canceled) && !errors.Is(err, ctx.Err()) {
		return ctx.Err() // own has turned a deadline into a cancellation
	}
	return err
}

// withDeadlineOf reports another context's deadline, but isn't cancelled by it. bun's pgdriver
// ignores a cancellation, so only a deadline stops its wait for BEGIN.
type withDeadlineOf struct {
	context.Context
	other context.Context
}

func (c withDeadlineOf) Deadline() (time.Time, bool) { return c.other.Deadline() }

// errAborted stands in for the result of a function that panicked or called runtime.Goexit.
var errAborted = errors.New("SQLGuard: the function did not return")

// attempt runs fn in tx, and then passes tx and release to finish, even if fn panics.
func (t Table) attempt(ctx context.Context, tx *sql.Tx, fn func(tx *sql.Tx) error, release func(committed bool)) (err error) {
	err = errAborted
	defer func() { err = finish(ctx, tx, err, release) }()
	return t.run(ctx, tx, fn)
}

// run prepares tx and runs fn. It returns nil if tx may be committed.
func (t Table) run(ctx context.Context, tx *sql.Tx, fn func(tx *sql.Tx) error) error {
	if t.dialect == MySQL {
		if _, err := tx.ExecContext(ctx, savepoint); err != nil {
			return fmt.Errorf("SQLGuard: preparing a transaction for Dialect %q: %w", t.dialect, err)
		}
	}
	if err := fn(tx); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if t.dialect == MySQL {
		if _, err := tx.ExecContext(ctx, "RELEASE "+savepoint); err != nil {
			return fmt.Errorf("SQLGuard: the transaction ended early, so its later writes were rolled back "+
				"(see \"Transactions that end early\" in docs/fencing.md): %w", err)
		}
	}
	return nil
}

// savepoint lets us detect a transaction that finished early, because MySQL drops savepoints on
// every commit and rollback.
const savepoint = "SAVEPOINT distlock_guard"

// attemptMySQL calls attempt on a reserved connection, because MySQL's timeouts are per session.
func (t Table) attemptMySQL(ctx context.Context, db *sql.DB, fn func(tx *sql.Tx) error) error {
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	if _, err := conn.ExecContext(ctx, limitMySQL); err != nil {
		_ = conn.Close()
		return fmt.Errorf("SQLGuard: preparing a connection for Dialect %q: %w", t.dialect, err)
	}
	release := func(committed bool) { releaseMySQL(ctx, conn, committed) }
	tx, err := conn.BeginTx(ctx, nil)
	if err != nil {
		release(false)
		return err
	}
	return t.attempt(ctx, tx, fn, release)
}

// releaseMySQL restores conn's settings and returns it to its pool.
func releaseMySQL(ctx context.Context, conn *sql.Conn, committed bool) {
	defer conn.Close()
	// When ctx is cancelled, database/sql rolls back in the background. Roll back explicitly, or
	// restoreMySQL could run first and commit the transaction.
	cleanup := []string{"ROLLBACK", restoreMySQL}
	if committed {
		cleanup = cleanup[1:]
	}
	cleanUp(ctx, conn, cleanup)
}

// cleanupTimeout bounds cleanUp. It is short, because the caller's context may already be done, and
// a failure only costs us the connection.
const cleanupTimeout = time.Second

// cleanUp runs statements before conn returns to its pool. If one fails, the pool discards conn.
func cleanUp(ctx context.Context, conn *sql.Conn, statements []string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	for _, statement := range statements {
		if _, err := conn.ExecContext(ctx, statement); err != nil {
			discard(conn)
			return
		}
	}
}

// discard closes conn's underlying connection, so that it isn't returned to the pool.
func discard(conn *sql.Conn) { _ = conn.Raw(func(any) error { return driver.ErrBadConn }) }
