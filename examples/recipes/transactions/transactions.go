// Package transactions checks a fencing token inside a PostgreSQL transaction that the application
// manages itself, with sqlx, GORM, bun or pgx. The README covers retries, MySQL and MariaDB.
//
// Each function sets the idle timeout, admits the token, and only then calls your code. If a newer
// holder has already been admitted, the error matches distlock.ErrStaleFence and nothing is
// written.
//
// Pass ctx to every statement in your code, or an unresponsive database blocks it and keeps the key
// locked.
package transactions

import (
	"github.com/godistlock/distlock"
)

// Call guard.CreateTable once at startup, even if a migration creates the table.
var guard = distlock.SQLGuard{Dialect: distlock.Postgres, Table: "public.distlock_fences"}

// setTimeouts make PostgreSQL abort the current transaction if its client hangs. Admit locks the
// key's row, so a hung holder would otherwise block its successors indefinitely.
//
// The first statement covers an idle client. The second, which requires PostgreSQL 12, covers one
// that stops reading partway through a large result. Both apply only to this transaction.
//
// A single SELECT with set_config would save a round trip, but makes RDS Proxy pin the connection.
// The statements run separately because a prepared statement can hold only one.
var setTimeouts = []string{
	"SET LOCAL idle_in_transaction_session_timeout = '10s'",
	"SET LOCAL tcp_user_timeout = '10s'",
}
