package sqlfence

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/godistlock/distlock/internal/base"
)

// The cluster takes a lease from each write that the witness acknowledges. So the server must not
// acknowledge a write that a failover can lose. PostgreSQL lets a statement ask for that. MySQL has
// only settings for the whole server, so the witness can only check them (witness_semisync.go).

const (
	// commitsEarly is true if PostgreSQL answers before its synchronous standbys have stored a commit.
	commitsEarly = "current_setting('synchronous_commit') IN ('off', 'local', 'remote_write')"

	// awaitStandbys ends a write. The value lasts until the commit of that statement, so it does not
	// reach other clients of a pooler.
	awaitStandbys = " RETURNING CASE WHEN " + commitsEarly + " THEN set_config('synchronous_commit', 'on', true) END"
)

// write is the statement of one Swap, and what has become of it.
type write struct {
	table Table
	query string
	args  []any

	stored      bool // the statement has changed the row
	hasSetLevel bool // the statement has run with awaitStandbys
}

// run stores the row, and checks that it will last. After an error it may be called again.
func (w *write) run(ctx context.Context, s server) error {
	if !w.stored { // a second statement would take its own version for a conflict
		if err := w.store(ctx, s); err != nil || !w.stored {
			return err
		}
	}
	risk, err := w.checkCommit(ctx, s)
	if err == nil {
		base.ReportRisk(ctx, risk)
	}
	return err
}

func (w *write) store(ctx context.Context, s server) error {
	if err := s.checkBeforeWrite(ctx); err != nil {
		return err
	}
	const duplicateKey = "1062" // of MySQL
	result, err := w.exec(ctx, s)
	if w.table.hasCode(err, duplicateKey) {
		return nil
	} else if err != nil {
		return err
	}
	rows, err := result.RowsAffected()
	w.stored = rows > 0
	return err
}

func (w *write) exec(ctx context.Context, s server) (sql.Result, error) {
	if s.dialect == Postgres {
		result, err := s.conn.ExecContext(ctx, w.query+awaitStandbys, w.args...)
		w.hasSetLevel = !w.table.isRefusal(err) // some servers deny set_config to ordinary accounts
		if w.hasSetLevel {
			return result, err
		}
	}
	return s.conn.ExecContext(ctx, w.query, w.args...)
}

// checkCommit returns the settings with which the server can lose writes, or "".
func (w *write) checkCommit(ctx context.Context, s server) (risk string, err error) {
	switch {
	case s.hasSemisync:
		state, err := readSemisync(ctx, s.conn)
		if err != nil {
			return "", fmt.Errorf("reading the replication status: %w", err)
		}
		return state.risk(), state.refusal()
	case s.dialect == Postgres && !w.hasSetLevel:
		var isEarly bool
		if err := s.read(ctx, ", "+commitsEarly, nil, &isEarly); err != nil || !isEarly {
			return "", err
		}
		return "commits are acknowledged before they are durable, and the database user cannot call set_config; " +
			"set synchronous_commit=on for the witness's user", nil
	}
	return "", nil
}
