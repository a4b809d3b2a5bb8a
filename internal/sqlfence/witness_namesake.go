package sqlfence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// PostgreSQL finds an unqualified table through search_path. If a migration changes that setting,
// the next process creates an empty table in another schema, and starts a second cluster. This file
// looks for the earlier table, the namesake, when a group's row is missing or inserted. A namesake
// is no error, because tests and tenants use one schema each on purpose. The caller of Load finds
// out whether its cluster is the caller's own. MySQL and SQLite have no search path.

// namesakeWait is how long the search goes on to further tables. The cluster can't start until the
// call returns.
const namesakeWait = 500 * time.Millisecond

// listNamesakes selects the other schemas that have a table named like $1, as plain and as quoted
// names, and whether we may read that table. We don't try without the privilege, to keep errors out
// of the server's log.
//
// Reading a table lets its owner run code as the application. Planning the query is enough, because
// that evaluates the functions in index predicates. The owner of its schema can replace the table
// before we read it. So both must have that power already, by having the privileges of one of these
// roles, or the right to grant them:
//
//   - The role that logged in. It isn't current_user, because a function can undo SET ROLE.
//   - The owner of the witness's table, who can add a trigger to it.
//   - The owner of that table's schema, who can replace the table.
//   - The owner of the database, who can set its search_path. Since PostgreSQL 15, it owns public
//     through pg_database_owner.
//
// A superuser has the privileges of every role. Only plain tables qualify, because a view, a row
// security policy, or the parent or partitions of a table can bring in the code of further roles.
// Functions are qualified and operands have exact types, so that no overload in search_path is a
// better match.
const listNamesakes = `/*NO LOAD BALANCE*/ SELECT n.nspname, pg_catalog.quote_ident(n.nspname), own.relname,
		c.relkind = 'r' AND NOT c.relispartition AND NOT pg_catalog.row_security_active(c.oid)
		AND pg_catalog.has_schema_privilege(n.oid, 'USAGE') AND pg_catalog.has_table_privilege(c.oid, 'SELECT')
		AND NOT EXISTS (SELECT 1 FROM (VALUES (c.relowner), (n.nspowner)) owners (oid) WHERE NOT EXISTS (
			SELECT 1 FROM (VALUES (login.oid), (own.relowner), (own_schema.nspowner), (db.datdba),
				(pg_catalog.to_regrole('pg_database_owner')::pg_catalog.oid)) trusted (oid)
			WHERE pg_catalog.pg_has_role(owners.oid, trusted.oid, 'USAGE, MEMBER WITH ADMIN OPTION')))
	FROM pg_catalog.pg_class own
	JOIN pg_catalog.pg_namespace own_schema ON own_schema.oid = own.relnamespace
	JOIN pg_catalog.pg_database db ON db.datname = pg_catalog.current_database()
	JOIN pg_catalog.pg_roles login ON login.rolname = session_user
	JOIN pg_catalog.pg_class c ON c.relname = own.relname AND c.oid <> own.oid
	JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
	WHERE own.oid = pg_catalog.to_regclass($1)::pg_catalog.oid
	AND (c.relkind = 'r' OR c.relkind = 'p') AND c.relpersistence <> 't'
	ORDER BY c.oid`

// namesake is a table in another schema that has the same name as the witness's.
type namesake struct {
	schema, quotedSchema, table string
	mayRead                     bool
}

// otherRow is a namesake's row for a group.
type otherRow struct {
	namesake
	record []byte
}

// reportNamesake warns the caller of Swap if a namesake has a row for group too, or else if one
// couldn't be read. version is that of the row that Swap has just inserted.
func (w Witness) reportNamesake(ctx context.Context, conn *sql.Conn, group, version string) {
	report := base.NamesakeReport(ctx)
	if report == nil {
		return
	}
	switch rows, unread := w.searchNamesakes(ctx, conn, group, version); {
	case len(rows) > 0:
		report(rows[0].warning("has a row for this group too"))
	case len(unread) > 0:
		report(unread[0].warning("was not read, because of its owner, its privileges or a lock, and may have a row for this group too"))
	}
}

// reportOtherRows passes the namesakes' rows for group to the caller of Load, if it asks for them.
// version is that of the witness's own row, or "".
func (w Witness) reportOtherRows(ctx context.Context, conn *sql.Conn, group, version string) {
	found := base.NamesakeRecords(ctx)
	if found == nil {
		return
	}
	rows, _ := w.searchNamesakes(ctx, conn, group, version)
	for _, row := range rows {
		found(row.record, row.remedy())
	}
}

// searchNamesakes returns the namesakes' rows for group that have another version, and the
// namesakes that it couldn't read. It never fails, and leaves half of ctx's time unused, because
// the cluster treats a call that returns late as failed.
func (w Witness) searchNamesakes(ctx context.Context, conn *sql.Conn, group, version string) (rows []otherRow, unread []namesake) {
	if w.table.dialect != Postgres {
		return nil, nil
	}
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	began := time.Now()
	for _, n := range w.namesakes(ctx, conn) {
		if time.Since(began) > namesakeWait {
			break
		}
		switch record, err := n.read(ctx, conn, group, version); {
		case err == nil:
			rows = append(rows, otherRow{n, record})
		case errors.Is(err, errUnread):
			unread = append(unread, n)
		}
	}
	// The driver may still be cancelling a query, which must not hit a later commit instead.
	if ctx.Err() != nil {
		discard(conn)
	}
	return rows, unread
}

// namesakes returns the namesakes, oldest first, or nil after an error.
func (w Witness) namesakes(ctx context.Context, conn *sql.Conn) (all []namesake) {
	rows, err := conn.QueryContext(ctx, listNamesakes, w.table.name)
	if err != nil {
		return nil
	}
	defer rows.Close()
	for rows.Next() {
		var n namesake
		if rows.Scan(&n.schema, &n.quotedSchema, &n.table, &n.mayRead) != nil {
			return nil
		}
		all = append(all, n)
	}
	if rows.Err() != nil {
		return nil
	}
	return all
}

var errUnread = errors.New("the table was not read")

// read returns n's record for group if its version differs from ours. It has the same version if
// the witness's table is a view of n. Any error but errUnread means that n has no such row.
func (n namesake) read(ctx context.Context, conn *sql.Conn, group, version string) (record []byte, _ error) {
	if !n.mayRead {
		return nil, errUnread
	}
	tx, err := conn.BeginTx(ctx, nil)
	if err != nil {
		return nil, errUnread
	}
	defer func() { _ = tx.Rollback() }()
	// The table's name needs no escaping, because it is the one that newTable has validated.
	// ONLY leaves out inheritance children, which may have other owners.
	table := "ONLY " + n.quotedSchema + `."` + n.table + `"`
	// Have the server refuse to wait for a locked table. A timeout would cost the connection, and with
	// lib/pq it only works if a cancel request reaches the server.
	if _, err := tx.ExecContext(ctx, "LOCK TABLE "+table+" IN ACCESS SHARE MODE NOWAIT"); err != nil {
		return nil, errUnread
	}
	query := "/*NO LOAD BALANCE*/ SELECT record FROM " + table + " WHERE group_name = $1 AND version <> $2"
	err = tx.QueryRowContext(ctx, query, group, version).Scan(&record)
	return record, err
}

// remedy says how to return to n.
func (n namesake) remedy() string {
	name := n.schema + "." + n.table
	if !tableName.MatchString(name) || name != strings.ToLower(name) { // Table can't express this name
		return "restore the search_path"
	}
	return fmt.Sprintf("set SQLWitness.Table to %q", name)
}

// warning says what was found in n, and how to return to it.
func (n namesake) warning(finding string) string {
	return fmt.Sprintf("the table %s in schema %q %s, as happens after a change of search_path; "+
		"unless it belongs to another deployment, such as a test or a tenant, stop the processes that use the new table, and %s",
		n.table, n.schema, finding, n.remedy())
}
