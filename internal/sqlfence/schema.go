package sqlfence

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
)

// addedColumns are the columns that a table of release v0.0.1 lacks. The default of admissions is
// 1 in CreateSQL, so the floor's row shows whether that release has made the table.
var addedColumns = []struct{ name, definition string }{
	{"admissions", "BIGINT NOT NULL DEFAULT 2"},
	{"admitted_at", "BIGINT NOT NULL DEFAULT 0"},
}

// Create creates the table, its columns and its floor if they are missing.
func (t Table) Create(ctx context.Context, tx Querier) error {
	switch {
	case tx == nil:
		return errNoTx
	case t.lacksAutocommit(ctx, tx):
		return errNoAutocommit
	}
	if !t.hasTable(ctx, tx) {
		if _, err := tx.ExecContext(ctx, t.unlessPresent(t.CreateSQL())); err != nil && !t.hasTable(ctx, tx) {
			return fmt.Errorf("SQLGuard: creating Table %s with Dialect %q: %w", t.name, t.dialect, err)
		}
	}
	retry := func(attempt func() error) error {
		if !isPool(tx) { // only the caller can retry its transaction
			return attempt()
		}
		return t.Retry(ctx, attempt)
	}
	for _, c := range addedColumns {
		err := retry(func() error {
			if t.hasColumn(ctx, standardTx{tx}, c.name) {
				return nil
			}
			return t.alter(ctx, tx, t.addColumnSQL(c.name, c.definition))
		})
		if err != nil && !t.hasColumn(ctx, standardTx{tx}, c.name) { // another caller may have added it
			return fmt.Errorf("SQLGuard: adding the column %s to %s: %w; add it with this migration:%s",
				c.name, t.name, err, lines(t.migration(ctx, standardTx{tx})))
		}
	}
	// Create inserts the floor, because a transaction that had to insert it would block other new
	// keys. That does not matter in SQLite, which has one writer at a time anyway.
	if t.dialect == SQLite {
		return nil
	}
	if err := retry(func() error { return standardTx{tx}.Exec(ctx, t.InsertFloorSQL()) }); err != nil {
		return fmt.Errorf("SQLGuard: inserting the floor into %s: %w", t.name, err)
	}
	return nil
}

// hasTable reports whether tx can see the table.
func (t Table) hasTable(ctx context.Context, tx Querier) bool {
	if t.dialect == Postgres { // a failing query would abort tx
		var exists bool
		err := tx.QueryRowContext(ctx, "SELECT to_regclass($1) IS NOT NULL", t.name).Scan(&exists)
		return err == nil && exists
	}
	return t.hasColumn(ctx, standardTx{tx}, "fence")
}

// hasColumn reports whether tx can see a column. It needs no right to change the table.
func (t Table) hasColumn(ctx context.Context, tx Tx, name string) bool {
	var n int
	if t.dialect == Postgres { // a failing query would abort tx
		const query = "SELECT COUNT(*) FROM pg_attribute WHERE attrelid = to_regclass($1) AND attname = $2"
		err := tx.Scan(ctx, query, []any{t.name, name}, &n)
		return err == nil && n > 0
	}
	return tx.Scan(ctx, "SELECT COUNT("+name+") FROM "+t.name+" WHERE 1 = 0", nil, &n) == nil
}

func (t Table) addColumnSQL(name, definition string) string {
	if t.dialect == Postgres { // MySQL and SQLite lack this clause
		name = "IF NOT EXISTS " + name
	}
	return "ALTER TABLE " + t.name + " ADD COLUMN " + name + " " + definition
}

// migration returns the statements that add the columns that tx cannot see. In an aborted
// transaction of PostgreSQL that is all of them, and the statements skip those that exist.
func (t Table) migration(ctx context.Context, tx Tx) (statements []string) {
	for _, c := range addedColumns {
		if !t.hasColumn(ctx, tx, c.name) {
			statements = append(statements, t.addColumnSQL(c.name, c.definition))
		}
	}
	return statements
}

// withMigration adds the statements of the migration to err if missing columns have caused it.
func (t Table) withMigration(ctx context.Context, tx Tx, err error) error {
	if !t.mayLackColumn(err) || t.dialect != Postgres && !t.hasColumn(ctx, tx, "fence") {
		return err
	}
	statements := t.migration(ctx, tx)
	if len(statements) == 0 {
		return err
	}
	return fmt.Errorf("%w; the table is missing columns: call CreateTable or run this migration:%s", err, lines(statements))
}

// lines formats statements for the end of an error.
func lines(statements []string) string { return "\n" + strings.Join(statements, ";\n") + ";" }

// unlessPresent lets a CREATE statement of PostgreSQL succeed if its object exists. IF NOT EXISTS
// fails there when two callers race, which would abort the transaction.
func (t Table) unlessPresent(create string) string {
	if t.dialect != Postgres {
		return create
	}
	return "DO $$ BEGIN " + create +
		"; EXCEPTION WHEN duplicate_table OR duplicate_object OR duplicate_function OR unique_violation THEN NULL; END $$"
}

// alter runs a statement that must wait for all open transactions of the table. Later transactions
// wait behind it, so one paused holder would block all keys. On a pool, alter therefore gives up
// after a second, with an error that asks for a retry.
func (t Table) alter(ctx context.Context, tx Querier, statement string) error {
	db, canReserve := tx.(interface {
		Conn(context.Context) (*sql.Conn, error)
	})
	switch {
	case t.dialect == Postgres && isPool(tx):
		statement = "DO $limit$ BEGIN SET LOCAL lock_timeout = '1s'; " + statement +
			"; EXCEPTION WHEN lock_not_available THEN RAISE serialization_failure USING MESSAGE = SQLERRM; END $limit$"
	case t.dialect == MySQL && canReserve: // the limit belongs to a session
		conn, err := db.Conn(ctx)
		if err != nil {
			return err
		}
		defer conn.Close()
		if _, err := conn.ExecContext(ctx, "SET @distlock_wait = @@SESSION.lock_wait_timeout, SESSION lock_wait_timeout = 1"); err != nil {
			return err
		}
		defer cleanUp(ctx, conn, []string{"SET SESSION lock_wait_timeout = @distlock_wait"})
		tx = conn
	}
	return standardTx{tx}.Exec(ctx, statement)
}
