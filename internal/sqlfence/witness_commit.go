package sqlfence

import (
	"context"
	"database/sql"

	"github.com/godistlock/distlock/internal/base"
)

// Invariant: a witness write that is acknowledged survives a database failover. The cluster renews
// its lease on each acknowledgement, so if the promoted server lacked those writes, a second
// cluster could take over there while the first still held its lease.
//
// We can only enforce this as far as the database's replication allows. PostgreSQL lets a statement
// wait for the synchronous standbys. MySQL only has server-wide settings, so the witness can merely
// check them (witness_semisync.go).

const (
	// commitsEarly is a SQL condition that is true if PostgreSQL acknowledges a commit before its
	// synchronous standbys have stored it.
	commitsEarly = "current_setting('synchronous_commit') IN ('off', 'local', 'remote_write')"

	// awaitStandbys is appended to a PostgreSQL write to make its commit wait for the synchronous
	// standbys. The setting only lasts until that statement commits, so it doesn't leak to a pooler's
	// other clients.
	awaitStandbys = " RETURNING CASE WHEN " + commitsEarly + " THEN set_config('synchronous_commit', 'on', true) END"
)

// write holds the SQL statement for one Swap call, and remembers its progress across retries.
type write struct {
	table Table
	query string
	args  []any

	stored      bool // the statement changed the row
	hasSetLevel bool // the statement set synchronous_commit itself, using awaitStandbys
}

// run stores the row and checks that the write is durable. It may be called again after an error.
func (w *write) run(ctx context.Context, s server) error {
	// Don't repeat a write that succeeded. It changed the row's version, so a second attempt would
	// look like a conflict.
	if !w.stored {
		if err := w.store(ctx, s); err != nil {
			return err
		}
	}
	// Check even if the version didn't match. A new process tests its write access with such a swap,
	// and must not become ready if its heartbeats would fail.
	if err := s.checkReplica(ctx); err != nil || !w.stored {
		return err
	}
	risk, err := w.risk(ctx, s)
	if err == nil {
		base.ReportRisk(ctx, risk)
	}
	return err
}

func (w *write) store(ctx context.Context, s server) error {
	if err := s.checkBeforeWrite(ctx); err != nil {
		return err
	}
	const duplicateKey = "1062" // MySQL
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
		w.hasSetLevel = !w.table.isDenied(err) // some servers deny set_config to ordinary accounts
		if w.hasSetLevel {
			return result, err
		}
	}
	return s.conn.ExecContext(ctx, w.query, w.args...)
}

// risk describes any settings under which the server could lose the write that just completed, or
// returns "" if there are none.
func (w *write) risk(ctx context.Context, s server) (string, error) {
	if s.dialect != Postgres || w.hasSetLevel {
		return "", nil
	}
	var isEarly bool
	if err := s.read(ctx, ", "+commitsEarly, nil, &isEarly); err != nil || !isEarly {
		return "", err
	}
	return "commits are acknowledged before they are durable, and the database user cannot call set_config; " +
		"set synchronous_commit=on for the witness's user", nil
}
