package distlock

import (
	"context"
	"database/sql"

	"github.com/godistlock/distlock/internal/sqlfence"
)

// SQLWitness is a [Witness] backed by a table in your database, with one row for each group and
// each of its pages:
//
//	if config.Bind != "" { // keep a laptop from claiming a deployed service's record
//		pool, err := sql.Open("pgx", dsn) // dedicated to the witness
//		…
//		config.Witness = distlock.SQLWitness{DB: pool, Dialect: distlock.Postgres}
//	}
//
// All processes must connect to the same writable database, and a database failover must not lose
// commits. Otherwise two clusters can grant the same lock (split brain).
//
// The table is created on first use. If the database user lacks that privilege, add TableSQL to a
// migration and grant SELECT, INSERT and UPDATE. Row-level rules must also allow the pages' rows,
// named "GROUP.locks-N". If a schema tool drops the table, the leader creates it in the same way,
// and keeps its locks.
//
// A SQLWitness is safe for concurrent use.
//
// # Configuration errors
//
// An invalid field shuts the Cluster down right after Start. With other mistakes, such as a Dialect
// that does not match the driver, the process waits and logs the reason.
//
// SQLWitness rejects PostgreSQL standbys, MySQL or MariaDB servers with read_only or
// innodb_read_only (Aurora readers), connections without autocommit, Galera without
// wsrep_sync_wait=7, and in-memory SQLite. It cannot detect a writable replica, so connect as a
// user that cannot override read_only.
//
// # PostgreSQL replication
//
// With synchronous replication, a former primary that keeps running is harmless, because its
// commits wait for the standby. The witness raises synchronous_commit to "on" for its own writes,
// and warns if it needs to but cannot call set_config. statement_timeout and pg_terminate_backend
// are safe too. However, pg_cancel_backend makes a waiting commit report success. A tool that
// cancels slow queries must therefore skip the witness's, or terminate them instead.
//
// # MySQL and MariaDB replication
//
// A semisynchronous primary falls back to asynchronous commits after rpl_semi_sync_source_timeout
// (rpl_semi_sync_master_timeout in MariaDB). While semisynchronous replication is on, Swap
// therefore fails unless a replica has the write. New processes then don't become ready, and
// locking pauses when the lease expires. It resumes once a replica attaches, or you turn off
// rpl_semi_sync_source_enabled (rpl_semi_sync_master_enabled in MariaDB).
//
// Do one of the two after a failover, because a promoted server without a replica looks like a
// restarted former primary. Also turn it off before you deliberately stop the last replica.
//
// A server without semisynchronous replication is accepted, because no server reports whether its
// asynchronous replicas might be promoted.
//
// MariaDB's KILL QUERY may make a waiting commit report success, so the rule for pg_cancel_backend
// applies to it too.
//
// Run mysqldump and mariadb-dump with --single-transaction. Otherwise they lock the witness's
// table, and a dump of over 8 seconds costs all locks. If MySQL uses GTIDs, also pass
// --set-gtid-purged=OFF, or mysqldump takes a global read lock, which blocks all writes until
// running queries have finished.
//
// # Proxies and multiple hosts
//
// A proxy with read/write splitting must route the witness's reads to the primary and must not
// cache them. They end in FOR UPDATE for ProxySQL and MaxScale, and start with /*NO LOAD BALANCE*/
// for Pgpool. A read that reaches a replica anyway fails, because the checks are part of the query.
// RDS Proxy may pin the witness's connection, which is harmless.
//
// Behind PgBouncer in transaction mode, set binary_parameters=yes for lib/pq. For pgx, set
// default_query_exec_mode=exec unless PgBouncer tracks prepared statements.
//
// If the DSN lists several hosts, set connect_timeout, which is how long the driver waits before
// trying the next one. The total wait for unreachable hosts must not exceed half of WitnessTimeout
// or 25 seconds, whichever is less.
//
// # SQLite
//
// All processes must open the same file on one host. A process that is paused mid-write blocks the
// witness until it resumes or exits.
type SQLWitness struct {
	// DB must be a pool dedicated to the witness. If the application exhausts a shared pool, the
	// witness fails and logs why, and the cluster stops granting locks until a connection is free.
	// Close DB after closing the Cluster.
	//
	// Do not limit the pool's open connections. The witness needs one, and opens another only while a
	// call is overdue. A limit delays that retry by up to 30 seconds, or by minutes with lib/pq, which
	// ignores the context while the server is unresponsive. Pages can use about ten more connections.
	// Don't set ConnMaxLifetime either, because a full server would refuse the replacement, and locks
	// would be lost.
	DB *sql.DB

	Dialect Dialect

	// Table is the table's name, following the same rules as SQLGuard.Table. The default is
	// "distlock_witness". In PostgreSQL, include the schema if search paths may differ between
	// processes or change in a migration. If the table already exists, name the schema that it is in.
	//
	// A process that finds no row for its Group stops with ErrInvalid if a table of the same name in
	// another schema has one. Tests and tenants with a schema each therefore need a Group each. To
	// change tables, stop all processes, and move the group's rows or delete them.
	//
	// Reading a table can run its owner's code. The search therefore skips a table if its owner or
	// its schema's owner is unrelated to your user, your table and your database. It also skips one
	// that it may not read, or that has partitions or row security. The process then starts with a
	// warning.
	Table string
}

var _ Witness = SQLWitness{}

func (w SQLWitness) table() (sqlfence.Witness, error) {
	return sqlfence.NewWitness(string(w.Dialect), w.Table)
}

// TableSQL returns the CREATE TABLE statement for your migrations, without a trailing semicolon. It
// does not use DB.
func (w SQLWitness) TableSQL() (string, error) {
	table, err := w.table()
	if err != nil {
		return "", err
	}
	return table.CreateSQL(), nil
}

// Load implements [Witness]. It blocks until the database responds or the driver notices that ctx
// is done. The error matches ErrInvalid if a field of w is invalid, group is longer than 64 bytes,
// or the group's row is in another schema (see Table).
func (w SQLWitness) Load(ctx context.Context, group string) (record []byte, version string, err error) {
	table, err := w.table()
	if err != nil {
		return nil, "", err
	}
	return table.Load(ctx, w.DB, group)
}

// Swap implements [Witness]. It blocks and reports errors as Load does.
func (w SQLWitness) Swap(ctx context.Context, group, version string, record []byte) (next string, swapped bool, err error) {
	table, err := w.table()
	if err != nil {
		return "", false, err
	}
	return table.Swap(ctx, w.DB, group, version, record)
}
