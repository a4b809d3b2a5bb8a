package sqlfence

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// PostgreSQL finds an unqualified table through search_path. If a migration changes that setting,
// the next process would create an empty table in another schema. An empty witness starts a second
// cluster, and an empty guard accepts stale tokens. This file searches for the earlier table, the
// namesake. A namesake alone is no error, because tests and tenants use one schema each on purpose,
// so the caller says which rows matter. MySQL and SQLite have no search path.

// namesakesPerQuery is how many tables one query reads. It keeps the search fast with thousands of
// tenants, and stays below the default max_locks_per_transaction.
const namesakesPerQuery = 25

// listNamesakes selects the namesakes as a JSON array, oldest first. $1 is our table's quoted name,
// $2 its plain name, $3 its schema or "", and $4 a column that a namesake must have. We don't read
// a table without the privilege, to keep errors out of the server's log.
//
// Reading a table lets its owner run code as the application. Planning the query is enough, because
// that evaluates the functions in index predicates. The owner of its schema can replace the table
// before we read it. So both must have that power already, by having the privileges of one of these
// roles, or the right to grant them:
//
//   - The role that logged in. It isn't current_user, because a function can undo SET ROLE.
//   - The owner of our table, who can add a trigger to it. If the table is missing, that is the
//     role that can create it now.
//   - The owner of that table's schema, who can replace the table.
//   - The owner of the database, who can set its search_path. Since PostgreSQL 15, it owns public
//     through pg_database_owner.
//
// A superuser has the privileges of every role. Only plain tables qualify, because a view, a row
// security policy, or the parent or partitions of a table can bring in the code of further roles.
// Functions are qualified and operands have exact types, so that no overload in search_path is a
// better match.
const listNamesakes = `/*NO LOAD BALANCE*/ SELECT COALESCE(pg_catalog.json_agg(pg_catalog.json_build_object(
		'Schema', n.nspname, 'QuotedSchema', pg_catalog.quote_ident(n.nspname), 'Table', c.relname,
		'MayRead', c.relkind = 'r' AND NOT c.relispartition AND NOT pg_catalog.row_security_active(c.oid)
		AND pg_catalog.has_schema_privilege(n.oid, 'USAGE') AND pg_catalog.has_table_privilege(c.oid, 'SELECT')
		AND NOT EXISTS (SELECT 1 FROM (VALUES (c.relowner), (n.nspowner)) owners (oid) WHERE NOT EXISTS (
			SELECT 1 FROM (VALUES (login.oid), (COALESCE(own.relowner, creator.oid)), (own_schema.nspowner), (db.datdba),
				(pg_catalog.to_regrole('pg_database_owner')::pg_catalog.oid)) trusted (oid)
			WHERE pg_catalog.pg_has_role(owners.oid, trusted.oid, 'USAGE, MEMBER WITH ADMIN OPTION')))
	) ORDER BY c.oid)::pg_catalog.text, '[]')
	FROM pg_catalog.pg_database db
	JOIN pg_catalog.pg_roles login ON login.rolname = session_user
	LEFT JOIN pg_catalog.pg_class own ON own.oid = pg_catalog.to_regclass($1)::pg_catalog.oid
	LEFT JOIN pg_catalog.pg_namespace own_schema ON own_schema.oid = COALESCE(own.relnamespace, (
		SELECT oid FROM pg_catalog.pg_namespace
		WHERE nspname = COALESCE(NULLIF($3::pg_catalog.name, ''), pg_catalog.current_schema())))
	LEFT JOIN pg_catalog.pg_roles creator ON creator.rolname = current_user
		AND pg_catalog.has_schema_privilege(own_schema.oid, 'CREATE')
	JOIN pg_catalog.pg_class c ON c.relname = $2::pg_catalog.name AND c.relnamespace IS DISTINCT FROM own_schema.oid
	JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid AND a.attname = $4::pg_catalog.name
	JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
	WHERE db.datname = pg_catalog.current_database()
	AND (c.relkind = 'r' OR c.relkind = 'p') AND c.relpersistence <> 't'
	AND pg_catalog.has_table_privilege(c.oid, 'SELECT') IS NOT NULL -- NULL if dropped since the snapshot`

// namesake is a table in another schema that has the same name as ours.
type namesake struct {
	Schema, QuotedSchema, Table string
	MayRead                     bool
}

// A rowFilter selects the rows whose column, as text, compares with value as the operator says.
type rowFilter struct{ column, operator, value string }

// searchResult is what findNamesake has found. Both fields may be nil.
type searchResult struct {
	match  *namesake // the oldest namesake that has such a row
	unread *namesake // the oldest one that we may not read
}

// findNamesake searches the namesakes for a row that passes filter. It waits for one that is
// locked, because a migration may be changing that very table. q may be a transaction, which stays
// usable and keeps no locks.
func (t Table) findNamesake(ctx context.Context, q Querier, filter rowFilter) (searchResult, error) {
	if t.dialect != Postgres {
		return searchResult{}, nil
	}
	var tried []namesake
	var err error
	for {
		all, listErr := t.namesakes(ctx, q, filter.column)
		switch {
		case t.isDenied(listErr): // some servers hide their catalogs
			return searchResult{}, nil
		case err != nil && (listErr != nil || slices.Equal(all, tried)):
			return searchResult{}, fmt.Errorf("reading the tables of the same name in other schemas: %w", err)
		case listErr != nil:
			return searchResult{}, fmt.Errorf("listing the tables of the same name in other schemas: %w", listErr)
		}
		var result searchResult
		if result, err = readNamesakes(ctx, q, all, filter); err == nil {
			return result, nil
		}
		tried = all // Try again if the list has changed, as when a parallel test drops its schema.
	}
}

// namesakes returns the namesakes that have the given column, oldest first.
func (t Table) namesakes(ctx context.Context, q Querier, column string) (all []namesake, _ error) {
	schemaPrefix, table := t.splitName()
	args := []any{t.name, strings.Trim(table, `"`), strings.Trim(schemaPrefix, `".`), column}
	var list string
	if err := scanWithoutTrace(ctx, q, listNamesakes, args, &list); err != nil {
		return nil, err
	}
	err := json.Unmarshal([]byte(list), &all)
	return all, err
}

func readNamesakes(ctx context.Context, q Querier, all []namesake, filter rowFilter) (result searchResult, _ error) {
	var readable []namesake
	for _, n := range all {
		if n.MayRead {
			readable = append(readable, n)
		} else if result.unread == nil {
			result.unread = &n
		}
	}
	for batch := range slices.Chunk(readable, namesakesPerQuery) {
		query := "/*NO LOAD BALANCE*/ SELECT CASE"
		for i, n := range batch {
			// The table's name needs no escaping, because it is the one that newTable has validated.
			// ONLY leaves out inheritance children, which may have other owners.
			query += fmt.Sprintf(` WHEN EXISTS (SELECT 1 FROM ONLY %s."%s" WHERE %s::pg_catalog.text OPERATOR(pg_catalog.%s) $1::pg_catalog.text) THEN %d`,
				n.QuotedSchema, n.Table, filter.column, filter.operator, i)
		}
		var found int
		if err := scanWithoutTrace(ctx, q, query+" ELSE -1 END", []any{filter.value}, &found); err != nil {
			return searchResult{}, err
		}
		if found >= 0 && found < len(batch) {
			result.match = &batch[found]
			break
		}
	}
	return result, nil
}

// scanWithoutTrace runs a query that returns one value. In a transaction, it uses a savepoint, so
// that an error doesn't abort the transaction and the query's table locks are released.
func scanWithoutTrace(ctx context.Context, q Querier, query string, args []any, into any) error {
	if !isPool(q) {
		// This fails harmlessly if q is a wrapper that hides a pool.
		if _, err := q.ExecContext(ctx, "SAVEPOINT distlock_search"); err == nil {
			defer func() { // after a failure here, the caller's next statement fails too
				_, _ = q.ExecContext(ctx, "ROLLBACK TO SAVEPOINT distlock_search")
				_, _ = q.ExecContext(ctx, "RELEASE SAVEPOINT distlock_search")
			}()
		}
	}
	return q.QueryRowContext(ctx, query, args...).Scan(into)
}

func (n namesake) String() string { return fmt.Sprintf("the table %s in schema %q", n.Table, n.Schema) }

// remedy says how to return to n. owner is the public type that has the Table field.
func (n namesake) remedy(owner string) string {
	name := n.Schema + "." + n.Table
	if !tableName.MatchString(name) || name != strings.ToLower(name) { // Table can't express this name
		return "restore the search_path"
	}
	return fmt.Sprintf("set %s.Table to %q", owner, name)
}
