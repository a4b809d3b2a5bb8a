package distlock

import (
	"context"
	"database/sql"

	"github.com/godistlock/distlock/internal/sqlfence"
)

// SQLWitness is a [Witness] that keeps one row for each group in a table of your database:
//
//	if config.Bind != "" { // a laptop must not take the record of a deployed service
//		pool, err := sql.Open("pgx", dsn) // only for the witness
//		…
//		config.Witness = distlock.SQLWitness{DB: pool, Dialect: distlock.Postgres}
//	}
//
// An invalid field stops the Cluster just after Start. Other mistakes, such as a Dialect that does
// not fit the driver, let the process wait, and its log says why.
//
// The first use creates the table if it is missing. If the account may not do that, put TableSQL
// into a migration, and grant SELECT, INSERT and UPDATE.
//
// All processes must reach the same writable database, and a failover of that database must not
// lose commits. Otherwise two clusters can grant the same lock. SQLWitness refuses a standby of
// PostgreSQL, a MySQL or MariaDB server with read_only or innodb_read_only (a reader of Aurora),
// connections without autocommit, Galera without wsrep_sync_wait=7, and SQLite in memory. It cannot
// detect a replica that allows writes, so use an account that may not override read_only.
// With SQLite, all processes must open the same file on one machine, and a process that is paused
// in a write blocks the witness until it resumes or dies.
//
// With synchronous replication in PostgreSQL, an old primary that keeps running does no harm,
// because its commits wait for the standby. The witness raises synchronous_commit to "on" for its
// own writes, and warns if it needs that and may not call set_config. statement_timeout and
// pg_terminate_backend do no harm either. But pg_cancel_backend ends the wait with a success, and
// so may KILL QUERY in MariaDB. So a program that cancels long statements must leave out those of
// the witness, or terminate them.
//
// A semisynchronous primary of MySQL or MariaDB commits alone after rpl_semi_sync_source_timeout
// (MariaDB: rpl_semi_sync_master_timeout). Swap fails on a primary that has lost its replicas in
// this way. It cannot tell an old primary that has restarted from a new one. So the log and the
// dashboard warn while the timeout is below a day, or rpl_semi_sync_source_wait_no_replica is off.
// Set that timeout to 4294967295. All commits then wait for a replica, also your application's.
// Asynchronous replicas cause no warning, because no server reports whether they may be promoted.
//
// A server that is promoted for the second time without a restart looks like a primary that has
// lost its replicas. So Swap fails there too, until a replica attaches or you run the statement
// FLUSH LOCAL STATUS (from MariaDB 11.5 on: FLUSH LOCAL GLOBAL STATUS). Add it to your promotion
// script.
//
// A router that splits reads from writes must send the witness's reads to the primary, and must not
// cache them. They end in FOR UPDATE for ProxySQL and MaxScale, and begin with /*NO LOAD BALANCE*/
// for Pgpool. A read that still reaches a replica fails, because its statement has the checks.
//
// Behind PgBouncer in transaction mode, set default_query_exec_mode=exec for pgx, unless PgBouncer
// keeps track of prepared statements, and binary_parameters=yes for lib/pq. If the DSN names
// several hosts, set connect_timeout, because the driver tries the next host only after that time.
// The waits for all silent hosts must fit into half of WitnessTimeout, and into 25 s.
//
// A SQLWitness is safe for concurrent use.
type SQLWitness struct {
	// DB must be a pool that only the witness uses. If the application takes all connections of a
	// shared pool, the witness fails, and the cluster stops granting locks until a connection is free.
	// The log then names the exhausted pool. Close DB after the Cluster.
	//
	// Do not limit its open connections. The witness needs one, and opens another only while a call
	// is late. A limit delays that new attempt by up to 30 s. With lib/pq the delay is minutes,
	// because that driver ignores the context while the server is silent.
	DB *sql.DB

	Dialect Dialect

	// Table names the table, with the rules of SQLGuard.Table. The default is "distlock_witness". In
	// PostgreSQL, name the schema if the processes may have different search paths.
	Table string
}

var _ Witness = SQLWitness{}

func (w SQLWitness) table() (sqlfence.Witness, error) {
	return sqlfence.NewWitness(string(w.Dialect), w.Table)
}

// TableSQL returns the statement that creates the table, without a semicolon, for your migrations.
// It does not need DB.
func (w SQLWitness) TableSQL() (string, error) {
	table, err := w.table()
	if err != nil {
		return "", err
	}
	return table.CreateSQL(), nil
}

// Load implements [Witness]. It blocks until the database answers, or the driver notices the end of
// ctx. The error matches ErrInvalid if a field of w is not valid, or if group has more than 64
// bytes.
func (w SQLWitness) Load(ctx context.Context, group string) (record []byte, version string, err error) {
	table, err := w.table()
	if err != nil {
		return nil, "", err
	}
	return table.Load(ctx, w.DB, group)
}

// Swap implements [Witness]. It blocks and fails like Load.
func (w SQLWitness) Swap(ctx context.Context, group, version string, record []byte) (next string, swapped bool, err error) {
	table, err := w.table()
	if err != nil {
		return "", false, err
	}
	return table.Swap(ctx, w.DB, group, version, record)
}
