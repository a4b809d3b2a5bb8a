package sqlfence

import (
	"context"
	"fmt"
	"strings"

	"github.com/godistlock/distlock/internal/base"
)

// Most mistakes in a table's schema make Admit fail. This file finds those with which it would
// silently accept stale writes. The queries only read catalogs that every account can see. Each
// cure keeps the table's rows, because a new table would have no tokens.

// checkDefects returns an error matching ErrInvalid if the table or the server can't fence.
func (t Table) checkDefects(ctx context.Context, tx Querier) error {
	var defect string
	var err error
	switch t.dialect {
	case Postgres:
		defect, err = t.postgresDefect(ctx, tx)
	case MySQL:
		defect, err = t.mysqlDefect(ctx, tx)
	}
	switch {
	case err != nil:
		return fmt.Errorf("SQLGuard: checking the schema of Table %s with Dialect %q: %w", t.name, t.dialect, err)
	case defect != "":
		return fmt.Errorf("%w SQLGuard.Table %s: %s", base.ErrInvalid, t.name, defect)
	}
	return nil
}

// checkNamesakes returns an error matching ErrInvalid if creating the table would hide the tokens
// in a namesake. A name with a schema doesn't depend on search_path, so it is taken as meant.
func (t Table) checkNamesakes(ctx context.Context, tx Querier) error {
	if schemaPrefix, _ := t.splitName(); schemaPrefix != "" {
		return nil
	}
	found, err := t.findNamesake(ctx, tx, rowFilter{"fence", "<>", "0"}) // a new floor row has 0
	switch {
	case err != nil:
		return fmt.Errorf("SQLGuard: checking the schema for Table %s with Dialect %q: %w", t.name, t.dialect, err)
	case found.match == nil:
		return nil
	}
	return fmt.Errorf("%w SQLGuard.Table %s: it is missing, but %s has tokens, as after a change of search_path, "+
		"and a new table would accept stale writes; %s; if that table belongs to a test or a tenant, "+
		"include your own schema in Table, or run the statement from TableSQL first",
		base.ErrInvalid, t.name, found.match, found.match.remedy("SQLGuard"))
}

// selectPostgresDefects returns three things about the table $1: the statements that make its
// unlogged parts logged, whether its key is text, and whether it still has the trigger that Prune
// installed up to v1.0.0-rc.8. Partitions have their own persistence, and that of a partitioned
// table has no effect.
const selectPostgresDefects = `SELECT (
		WITH RECURSIVE parts (oid) AS (SELECT c.oid UNION SELECT inhrelid FROM pg_inherits JOIN parts ON inhparent = parts.oid)
		SELECT COALESCE(string_agg(format('ALTER TABLE %s.%I SET LOGGED', relnamespace::regnamespace, relname), '; ' ORDER BY p.oid), '')
		FROM parts JOIN pg_class p ON p.oid = parts.oid WHERE relkind = 'r' AND relpersistence = 'u'),
	EXISTS (SELECT 1 FROM pg_attribute JOIN pg_type y ON y.oid = atttypid WHERE attrelid = c.oid AND attname = 'key' AND typcategory = 'S'),
	EXISTS (SELECT 1 FROM pg_trigger WHERE tgrelid = c.oid AND tgname = 'distlock_floor')
	FROM pg_class c WHERE c.oid = to_regclass($1)`

// postgresDefect describes the table's first defect, or returns "" if it has none.
func (t Table) postgresDefect(ctx context.Context, tx Querier) (string, error) {
	var setLogged string
	var hasTextKey, hasTrigger bool
	switch err := tx.QueryRowContext(ctx, selectPostgresDefects, t.name).Scan(&setLogged, &hasTextKey, &hasTrigger); {
	case err != nil:
		return "", err
	case setLogged != "":
		return "it or a partition is UNLOGGED, so a crash or a failover empties it; run: " + setLogged, nil
	case hasTextKey:
		cure := t.convertKeySQL()
		if hasTrigger { // PostgreSQL can't alter a column that a trigger's condition uses
			cure = "DROP TRIGGER distlock_floor ON " + t.name + "; " + cure
		}
		return "its key column is not BYTEA, so a key can have two rows with different tokens; run: " + cure, nil
	}
	return "", nil
}

// convertKeySQL returns the PostgreSQL statements that change a text key column to BYTEA. pgx sends
// keys hex-encoded in its exec and simple protocol modes, so a key may be stored in both forms. The
// row with the higher token stays.
func (t Table) convertKeySQL() string {
	bytesOf := func(key string) string {
		return fmt.Sprintf(`CASE WHEN left(%[1]s, 2) = E'\\x' THEN %[1]s::text::bytea ELSE convert_to(%[1]s, 'UTF8') END`, key)
	}
	return "DELETE FROM " + t.name + " a USING " + t.name + " b WHERE " + bytesOf("a.key") + " = " + bytesOf("b.key") +
		" AND (a.fence, a.key) < (b.fence, b.key); ALTER TABLE " + t.name + " ALTER key TYPE BYTEA USING " + bytesOf("key")
}

// mysqlDefect describes the server's or the table's first defect, or returns "" if there is none.
func (t Table) mysqlDefect(ctx context.Context, tx Querier) (string, error) {
	query := "SELECT VERSION() LIKE '%TiDB%', EXISTS (SELECT 1 FROM information_schema.TABLES WHERE " + t.inMySQLCatalog() +
		" AND ENGINE IN (SELECT ENGINE FROM information_schema.ENGINES WHERE TRANSACTIONS = 'NO'))"
	var isTiDB, lacksTransactions bool
	switch err := tx.QueryRowContext(ctx, query).Scan(&isTiDB, &lacksTransactions); {
	case err != nil:
		return "", err
	case isTiDB:
		return "on TiDB, a holder can miss its predecessor's last write; " +
			"store the token in your own table with StaleIfNone instead, and read with SELECT … FOR UPDATE", nil
	case lacksTransactions:
		return "its storage engine has no transactions, so a paused holder can commit after its successor; " +
			"run: ALTER TABLE " + t.name + " ENGINE=InnoDB", nil
	}
	return "", nil
}

// inMySQLCatalog returns the condition that selects the table in information_schema. NewTable has
// validated the names, so they are safe in string literals.
func (t Table) inMySQLCatalog() string {
	schemaPrefix, table := t.splitName()
	schema := "DATABASE()"
	if schemaPrefix != "" {
		schema = "'" + strings.Trim(schemaPrefix, "`.") + "'"
	}
	return "TABLE_SCHEMA = " + schema + " AND TABLE_NAME = '" + strings.Trim(table, "`") + "'"
}
