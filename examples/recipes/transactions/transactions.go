// Package transactions checks a fencing token inside a PostgreSQL transaction that the application
// manages itself, with sqlx, GORM, bun or pgx. The README covers retries, MySQL and MariaDB.
//
// Each function sets the idle timeout, admits the token, and only then calls your code. If a newer
// holder has already been admitted, the error matches distlock.ErrStaleFence and nothing is
// written.
package transactions

import (
	"github.com/godistlock/distlock"
)

// Call guard.CreateTable once at startup, even if a migration creates the table.
var guard = distlock.SQLGuard{Dialect: distlock.Postgres, Table: "public.distlock_fences"}

// setTimeouts makes PostgreSQL abort the current transaction if its client hangs. Admit locks the
// key's row, so a hung holder would otherwise block its successors indefinitely.
//
// The first setting covers an idle client. The second, which requires PostgreSQL 12, covers one
// that stops reading partway through a large result. Both apply only to this transaction.
const setTimeouts = `SELECT
	set_config('idle_in_transaction_session_timeout', '10s', true),
	set_config('tcp_user_timeout', '10s', true)`
