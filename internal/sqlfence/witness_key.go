package sqlfence

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// Invariant: the witness only starts a record in a table where group_name is unique. Nothing else
// keeps two processes from each inserting a row, and each starting a cluster.
//
// An existing record and its pages are never questioned, so a running cluster keeps working. Nor is
// a server's view, because the catalogs don't show the keys behind it.

// checkKey returns an error matching ErrInvalid if name is a group, and the table could store two
// rows for it. A missing table passes.
func (w Witness) checkKey(ctx context.Context, s server, name string) error {
	if pageName.MatchString(name) {
		return nil
	}
	query, cure := w.missingKeySQL()
	var lacksKey bool
	if err := s.conn.QueryRowContext(ctx, query).Scan(&lacksKey); err != nil || !lacksKey {
		return err
	}
	return fmt.Errorf("%w SQLWitness.Table %s: its column group_name is not unique, so two processes could each start a cluster; run: %s",
		base.ErrInvalid, w.table.name, cure)
}

// missingKeySQL returns a query for whether the table exists without a unique index on group_name
// alone, and the statement that adds one. NewWitness has validated the names, so they are safe in
// string literals.
func (w Witness) missingKeySQL() (query, cure string) {
	t := w.table
	switch t.dialect {
	case Postgres:
		// As in listNamesakes, names are qualified and types are exact, so that no overload can run.
		query = `/*NO LOAD BALANCE*/ SELECT EXISTS (SELECT 1 FROM pg_catalog.pg_class c
			WHERE c.oid = pg_catalog.to_regclass('` + t.name + `')::pg_catalog.oid AND (relkind = 'r' OR relkind = 'p')
			AND NOT EXISTS (SELECT 1 FROM pg_catalog.pg_index JOIN pg_catalog.pg_attribute ON attrelid = indrelid AND attnum = indkey[0]
				WHERE indrelid = c.oid AND indisunique AND indisvalid AND indpred IS NULL AND indnkeyatts = 1 AND attname = 'group_name'))`
		return query, "ALTER TABLE " + t.name + " ADD UNIQUE (group_name)"
	case MySQL:
		query = `SELECT EXISTS (SELECT 1 FROM information_schema.TABLES WHERE ` + t.inMySQLCatalog() + ` AND TABLE_TYPE = 'BASE TABLE')
			AND NOT EXISTS (SELECT 1 FROM information_schema.STATISTICS WHERE ` + t.inMySQLCatalog() + ` AND NON_UNIQUE = 0
				GROUP BY INDEX_NAME HAVING COUNT(*) = 1 AND LOWER(MAX(COLUMN_NAME)) = 'group_name')`
		// Change the type too, because MySQL can't index a whole TEXT column.
		return query, "ALTER TABLE " + t.name + " MODIFY group_name VARBINARY(" + strconv.Itoa(wire.MaxGroup) + ") NOT NULL, ADD UNIQUE (group_name)"
	}
	schemaPrefix, table := t.splitName()
	plainName := strings.Trim(table, `"`)
	schema := "NULL" // search the attached databases in order
	if schemaPrefix != "" {
		schema = "'" + strings.Trim(schemaPrefix, `".`) + "'"
	}
	arguments := "'" + plainName + "', " + schema
	query = `SELECT EXISTS (SELECT 1 FROM pragma_table_info(` + arguments + `))
		AND NOT EXISTS (SELECT 1 FROM pragma_index_list(` + arguments + `) i WHERE i."unique" AND NOT i.partial
			AND (SELECT group_concat(lower(coalesce(name, ''))) FROM pragma_index_info(i.name, ` + schema + `)) = 'group_name')`
	return query, "CREATE UNIQUE INDEX " + schemaPrefix + t.quote(plainName+"_group_name") + " ON " + table + " (group_name)"
}
