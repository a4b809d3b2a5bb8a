package distlock

import (
	"context"
	"database/sql"

	"github.com/godistlock/distlock/internal/sqlfence"
)

// SQLWitness is a [Witness] backed by a table in your database, which it creates on first use:
//
//	if config.Bind != "" { // keep a laptop from claiming a deployed service's record
//		pool, err := sql.Open("pgx", dsn) // dedicated to the witness
//		…
//		config.Witness = distlock.SQLWitness{DB: pool, Dialect: distlock.Postgres}
//	}
//
// All processes must connect to the same writable database, and a database failover must not lose
// commits. Otherwise two clusters can grant the same lock (split brain). Look up the settings for
// your [database], and follow the rules in
// https://github.com/godistlock/distlock/blob/main/docs/database-witness.md
//
// An invalid field shuts the Cluster down right after Start. With other mistakes, such as a
// read-only server or a Dialect that does not match the driver, the process waits and logs the
// reason.
//
// A SQLWitness is safe for concurrent use.
//
// [database]: https://github.com/godistlock/distlock/blob/main/docs/databases.md#the-witness
type SQLWitness struct {
	// DB must be a pool dedicated to the witness, because the cluster stops granting locks if the
	// application exhausts a shared one. Close DB after closing the Cluster.
	//
	// Do not limit the pool's open connections. The witness usually needs one, but opens more to retry
	// a hung call, and about ten for its pages. Don't set ConnMaxLifetime either, because a full
	// server would refuse the replacement, and locks would be lost. Keep the default of two idle
	// connections, because after a failover each dead one costs a heartbeat.
	DB *sql.DB

	Dialect Dialect

	// Table is the table's name, following the same rules as SQLGuard.Table. The default is
	// "distlock_witness". For schemas in PostgreSQL, see
	// https://github.com/godistlock/distlock/blob/main/docs/databases.md#postgresql-schemas.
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
// or the group's row is in another schema. It also does if the row is missing and the table has no
// unique key on group_name.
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
