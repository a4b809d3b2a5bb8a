package sqlfence

import (
	"context"
	"fmt"
	"strings"

	"github.com/godistlock/distlock/internal/base"
)

// checkDefects returns an error if the table or the server would silently accept stale writes. It
// only reads catalogs that every account can see. If that fails, it assumes that all is well.
//
// Each remedy keeps the table's rows, because a new table would have no tokens.
func (t Table) checkDefects(ctx context.Context, tx Querier) error {
	var isUnlogged, isText, isTiDB, lacksTransactions bool
	switch t.dialect {
	case Postgres:
		const query = "SELECT relpersistence = 'u', typcategory = 'S'" +
			" FROM pg_class c JOIN pg_attribute ON attrelid = c.oid AND attname = 'key' JOIN pg_type y ON y.oid = atttypid" +
			" WHERE c.oid = to_regclass($1)"
		_ = tx.QueryRowContext(ctx, query, t.name).Scan(&isUnlogged, &isText)
	case MySQL:
		const query = "SELECT VERSION() LIKE '%TiDB%', EXISTS (SELECT 1 FROM information_schema.TABLES" +
			" WHERE TABLE_SCHEMA = COALESCE(NULLIF(?, ''), DATABASE()) AND TABLE_NAME = ? AND ENGINE IN ('MyISAM', 'Aria', 'MEMORY'))"
		schema, table := t.splitName()
		_ = tx.QueryRowContext(ctx, query, strings.Trim(schema, "`."), strings.Trim(table, "`")).Scan(&isTiDB, &lacksTransactions)
	}
	alter := "; run: ALTER TABLE " + t.name
	var defect string
	switch {
	case isUnlogged:
		defect = "it is UNLOGGED, so a crash empties it" + alter + " SET LOGGED"
	case isText:
		defect = "its key column is not BYTEA, so a key can get two rows" + alter + ` ALTER "key" TYPE BYTEA USING "key"::bytea`
	case isTiDB:
		defect = "on TiDB, a holder can miss its predecessor's last write; use a fence column and StaleIfNone"
	case lacksTransactions:
		defect = "it has no transactions, so a paused holder can commit after its successor" + alter + " ENGINE=InnoDB"
	default:
		return nil
	}
	return fmt.Errorf("%w SQLGuard.Table %s: %s", base.ErrInvalid, t.name, defect)
}
