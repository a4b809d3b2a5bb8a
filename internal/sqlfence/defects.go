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

// postgresDefect describes the table's first defect, or returns "" if it has none.
func (t Table) postgresDefect(ctx context.Context, tx Querier) (string, error) {
	const query = "SELECT relpersistence = 'u', EXISTS (SELECT 1 FROM pg_attribute JOIN pg_type y ON y.oid = atttypid" +
		" WHERE attrelid = c.oid AND attname = 'key' AND typcategory = 'S') FROM pg_class c WHERE c.oid = to_regclass($1)"
	var isUnlogged, hasTextKey bool
	switch err := tx.QueryRowContext(ctx, query, t.name).Scan(&isUnlogged, &hasTextKey); {
	case err != nil:
		return "", err
	case isUnlogged:
		return "it is UNLOGGED, so a crash or a failover empties it; run: ALTER TABLE " + t.name + " SET LOGGED", nil
	case hasTextKey:
		return "its key column is not BYTEA, so a key can have two rows with different tokens; run: " + t.convertKeySQL(), nil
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
	// NewTable has validated the names, so they are safe in string literals.
	schemaPrefix, table := t.splitName()
	schema := "DATABASE()"
	if schemaPrefix != "" {
		schema = "'" + strings.Trim(schemaPrefix, "`.") + "'"
	}
	query := "SELECT VERSION() LIKE '%TiDB%', EXISTS (SELECT 1 FROM information_schema.TABLES" +
		" WHERE TABLE_SCHEMA = " + schema + " AND TABLE_NAME = '" + strings.Trim(table, "`") + "'" +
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
