package sqltest

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/godistlock/distlock"
)

// newOldGuard returns a database in which the table old.distlock_fences has admitted the token 9.
// It then runs statements as a superuser.
func newOldGuard(t *testing.T, statements ...string) roles {
	r := newRoles(t, "ALTER SCHEMA old OWNER TO ns_app")
	db, g := postgres.openBy(t, r.dsn+" search_path=old"), distlock.SQLGuard{Dialect: distlock.Postgres}
	wants(t, "CreateTable", g.CreateTable(t.Context(), db), nil)
	wants(t, "Admit", admitted(db, g, sql.LevelDefault, 9, "k"), nil)
	for _, statement := range statements {
		exec(t, r.db, statement)
	}
	return r
}

func TestCreateTableBesideANamesake(t *testing.T) {
	tableSQL, err := distlock.SQLGuard{Dialect: distlock.Postgres}.TableSQL()
	wants(t, "TableSQL", err, nil)
	const withoutKeys = "DELETE FROM old.distlock_fences WHERE key <> ''"
	for name, c := range map[string]struct {
		table, prepare string
		want           error
	}{
		"a new search path":       {want: distlock.ErrInvalid},
		"only pruned tokens":      {prepare: withoutKeys + "; UPDATE old.distlock_fences SET fence = 9", want: distlock.ErrInvalid},
		"the old table is named":  {table: "old.distlock_fences"},
		"a new table is named":    {table: "ns_app.distlock_fences"},
		"TableSQL has run":        {prepare: "SET LOCAL ROLE ns_app; " + tableSQL},
		"the table was moved":     {prepare: "ALTER TABLE old.distlock_fences SET SCHEMA ns_app"},
		"it is later in the path": {prepare: "ALTER ROLE ns_app SET search_path = ns_app, old"},
		"no token":                {prepare: withoutKeys},
		"other columns":           {prepare: "ALTER TABLE old.distlock_fences DROP fence"},
		"no access to the table":  {prepare: "REVOKE ALL ON old.distlock_fences FROM ns_app"},
		"no access to the schema": {prepare: "REVOKE ALL ON SCHEMA old FROM ns_app, PUBLIC"},
		"another role's table":    {prepare: "ALTER TABLE old.distlock_fences OWNER TO ns_other; GRANT ALL ON old.distlock_fences TO ns_app"},
		"no access to a catalog":  {prepare: "REVOKE ALL ON pg_roles FROM PUBLIC"},
	} {
		t.Run(name, func(t *testing.T) {
			db := postgres.openBy(t, newOldGuard(t, c.prepare).dsn)
			g, tx := distlock.SQLGuard{Dialect: distlock.Postgres, Table: c.table}, begin(t, db, sql.LevelDefault)
			wants(t, "CreateTable in a transaction", g.CreateTable(t.Context(), tx), c.want)
			exec(t, tx, "SELECT 1") // the transaction is still usable
			wants(t, "Rollback", tx.Rollback(), nil)

			err := g.CreateTable(t.Context(), db)
			wants(t, "CreateTable", err, c.want)
			for _, cure := range []string{`SQLGuard.Table to "old.distlock_fences"`, "TableSQL"} {
				if errors.Is(err, distlock.ErrInvalid) && !strings.Contains(fmt.Sprint(err), cure) {
					t.Errorf("got %v, want an error with %s", err, cure)
				}
			}
		})
	}
}

// Parallel tests drop their schemas at any time.
func TestCreateTableSurvivesTheRemovalOfANamesake(t *testing.T) {
	r := newOldGuard(t)
	drop, tx := begin(t, r.db, sql.LevelDefault), begin(t, postgres.openBy(t, r.dsn), sql.LevelRepeatableRead)
	exec(t, drop, "DROP SCHEMA old CASCADE")
	result := make(chan error, 1)
	go func() { result <- distlock.SQLGuard{Dialect: distlock.Postgres}.CreateTable(t.Context(), tx) }()
	eventually(t, "CreateTable waits or returns", func() bool { return len(result) > 0 || isBlocked(t, r.db, "old.distlock_fences") })
	wants(t, "Commit", drop.Commit(), nil)
	wants(t, "CreateTable", errors.Join(<-result, tx.Commit()), nil)
}
