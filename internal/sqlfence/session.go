package sqlfence

import "time"

// idleLimit is how long a guarded transaction may be idle before the database aborts it. It must
// match the statements below. distlock.SQLGuard.Tx documents this value.
const idleLimit = 10 * time.Second

// These statements make the database abort a paused client's transaction after 10 s, so that newer
// holders can proceed. One setting covers an idle client, and the other a client that stops in the
// middle of reading a large result.
const (
	// limitPostgresColumns are two SELECT columns that set the timeouts for the current transaction.
	// The second is conditional, because tcp_user_timeout doesn't exist before PostgreSQL 12.
	limitPostgresColumns = "set_config('idle_in_transaction_session_timeout', '10000', true), " +
		"CASE WHEN current_setting('tcp_user_timeout', true) IS NOT NULL THEN set_config('tcp_user_timeout', '10000', true) END"

	// limitMySQL runs before the transaction, to save the session's settings and set the timeouts. It
	// also turns off autocommit, so that if the transaction ends early, any later statements can still
	// be rolled back.
	//
	// Only MySQL executes the /*! */ part, and only MariaDB executes the /*M! */ part.
	limitMySQL = "SET @distlock_idle = /*!80000 @@SESSION.wait_timeout, SESSION wait_timeout = 10 */" +
		" /*M!100300 @@SESSION.idle_transaction_timeout, SESSION idle_transaction_timeout = 10," +
		" @distlock_idle_write = @@SESSION.idle_write_transaction_timeout, SESSION idle_write_transaction_timeout = 10 */," +
		" @distlock_write = @@SESSION.net_write_timeout, SESSION net_write_timeout = 10," +
		" @distlock_read = @@SESSION.net_read_timeout, SESSION net_read_timeout = 10," +
		" @distlock_autocommit = @@SESSION.autocommit, SESSION autocommit = 0"

	// restoreMySQL restores the session's settings. Re-enabling autocommit commits any transaction
	// that is still open.
	restoreMySQL = "SET SESSION /*!80000 wait_timeout */ /*M!100300 idle_transaction_timeout */ = @distlock_idle," +
		" /*M!100300 SESSION idle_write_transaction_timeout = @distlock_idle_write, */" +
		" SESSION net_write_timeout = @distlock_write, SESSION net_read_timeout = @distlock_read," +
		" SESSION autocommit = @distlock_autocommit"
)
