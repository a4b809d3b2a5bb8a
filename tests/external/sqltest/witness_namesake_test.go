package sqltest

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/base"
	"github.com/jackc/pgx/v5"
)

// schemas is a PostgreSQL database in which a witness has moved from one schema to another.
type schemas struct {
	db    *sql.DB // an administrator's pool
	dsn   string  // connects as an ordinary role, which finds the new schema
	table string  // the name of both tables
	old   string  // the old table's qualified and quoted name
}

// newSchemas creates the old table in the given schema, with a row for group.
func newSchemas(t *testing.T, oldSchema, group string) schemas {
	dsn := server(t, "DISTLOCK_TEST_POSTGRES")
	s := schemas{db: postgres.openBy(t, dsn), dsn: dsn + " options='-c role=namesake -c search_path=namesake_new'", table: "namesake"}
	quoted := pgx.Identifier{oldSchema}.Sanitize()
	s.old = quoted + "." + s.table
	t.Cleanup(func() {
		for _, statement := range []string{"DROP SCHEMA " + quoted + ", namesake_new CASCADE", "DROP ROLE namesake"} {
			if _, err := s.db.ExecContext(context.Background(), statement); err != nil {
				t.Errorf("%s: got %v, want nil", statement, err)
			}
		}
	})
	exec(t, s.db, "CREATE ROLE namesake")
	exec(t, s.db, "CREATE SCHEMA namesake_new AUTHORIZATION namesake")
	exec(t, s.db, "CREATE SCHEMA "+quoted)
	exec(t, s.db, "CREATE TABLE "+s.old+" (group_name TEXT PRIMARY KEY, version TEXT, record TEXT)")
	exec(t, s.db, "INSERT INTO "+s.old+" VALUES ($1, 'v', '{}')", group)
	exec(t, s.db, "GRANT USAGE ON SCHEMA "+quoted+" TO namesake")
	exec(t, s.db, "GRANT ALL ON "+s.old+" TO namesake")
	return s
}

const createNew = "CREATE TABLE namesake_new.namesake (LIKE namesake_old.namesake INCLUDING ALL);" +
	"GRANT ALL ON namesake_new.namesake TO namesake"

// witness returns a witness whose pool has a single connection.
func (s schemas) witness(t *testing.T, driver string) distlock.SQLWitness {
	db := database{driver: driver}.openBy(t, s.dsn)
	db.SetMaxOpenConns(1)
	return distlock.SQLWitness{DB: db, Dialect: distlock.Postgres, Table: s.table}
}

// firstSwap inserts the row of the group "g". It returns the refusal or the warning that this
// causes.
func firstSwap(t *testing.T, w distlock.Witness) (warning string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	ctx = base.WithNamesakeReport(ctx, func(text string) { warning += text })
	_, _, loadErr := w.Load(ctx, "g")
	version, swapped, err := w.Swap(ctx, "g", "", []byte("{}"))
	if errors.Is(loadErr, distlock.ErrInvalid) && errors.Is(err, distlock.ErrInvalid) {
		return err.Error()
	}
	if loadErr != nil || err != nil || !swapped {
		t.Fatalf("Load() = %v and Swap() = %t, %v, want success, or ErrInvalid from both", loadErr, swapped, err)
	}
	first := warning
	if _, swapped, err := w.Swap(ctx, "g", "", []byte("{}")); err != nil || swapped {
		t.Errorf("a second insert = %t, %v, want false, nil", swapped, err)
	}
	if _, swapped, err := w.Swap(ctx, "g", version, []byte("{}")); err != nil || !swapped {
		t.Errorf("an update = %t, %v, want true, nil", swapped, err)
	}
	if warning != first {
		t.Errorf("later swaps changed the warning to %q, want only the first swap to warn", warning)
	}
	return first
}

func TestWitnessRefusesTheSameGroupInAnotherSchema(t *testing.T) {
	const advice = `has one, as after a change of search_path; set SQLWitness.Table to "namesake_old.namesake"`
	const unread = `in schema "namesake_old" was not read`
	run := func(statements ...string) func(*testing.T, schemas, *distlock.SQLWitness) {
		return func(t *testing.T, s schemas, _ *distlock.SQLWitness) {
			for _, statement := range statements {
				exec(t, s.db, statement)
			}
		}
	}
	for name, c := range map[string]struct {
		schema  string // "" means namesake_old
		prepare func(*testing.T, schemas, *distlock.SQLWitness)
		want    string // "" means neither a refusal nor a warning
	}{
		"a new search path": {prepare: run(), want: advice},
		"a qualified name in capitals": {want: advice, prepare: func(_ *testing.T, _ schemas, w *distlock.SQLWitness) {
			w.Table = "Namesake_New.NAMESAKE"
		}},
		"a schema in capitals":     {schema: "Old", prepare: run(), want: "restore the search_path"},
		"a schema with SQL syntax": {schema: `a"; $1 ? '--`, prepare: run(), want: "restore the search_path"},
		"another group":            {prepare: run("UPDATE namesake_old.namesake SET group_name = 'h'")},
		"other columns":            {prepare: run("ALTER TABLE namesake_old.namesake DROP group_name")},
		"no access to the table":   {prepare: run("REVOKE ALL ON namesake_old.namesake FROM namesake"), want: unread},
		"no access to the schema":  {prepare: run("REVOKE ALL ON SCHEMA namesake_old FROM namesake"), want: unread},
		"a view of the old table": {prepare: run(
			"DELETE FROM namesake_old.namesake",
			"CREATE VIEW namesake_new.namesake AS SELECT * FROM namesake_old.namesake",
			"GRANT ALL ON namesake_new.namesake TO namesake")},
		"an empty table from a migration": {want: advice, prepare: run(createNew)},
		"a table that was moved":          {prepare: run("DELETE FROM namesake_old.namesake", "ALTER TABLE namesake_old.namesake SET SCHEMA namesake_new")},
		"a leftover page":                 {prepare: run("UPDATE namesake_old.namesake SET group_name = 'g.locks-1'")},
	} {
		for _, driver := range []string{"pgx", "postgres"} {
			t.Run(name+", "+driver, func(t *testing.T) {
				s := newSchemas(t, cmp.Or(c.schema, "namesake_old"), "g")
				w := s.witness(t, driver)
				c.prepare(t, s, &w)
				if got := firstSwap(t, w); !strings.Contains(got, c.want) || c.want == "" && got != "" {
					t.Errorf("got %q, want %q", got, c.want)
				}
			})
		}
	}
}

// A migration may lock the old table at the very moment of the rollout.
func TestALockedNamesakeIsWaitedFor(t *testing.T) {
	for _, driver := range postgresDrivers {
		for statement, want := range map[string]error{"LOCK": distlock.ErrInvalid, "DROP": nil} {
			t.Run(driver+", "+statement, func(t *testing.T) {
				s := newSchemas(t, "namesake_old", "g")
				w, tx := s.witness(t, driver), begin(t, s.db, sql.LevelDefault)
				exec(t, tx, statement+" TABLE "+s.old)
				result := make(chan error, 1)
				go func() { _, _, err := w.Load(t.Context(), "g"); result <- err }()
				eventually(t, "Load waits or returns", func() bool { return len(result) > 0 || isBlocked(t, s.db, s.old) })
				wants(t, "Commit", tx.Commit(), nil)
				wants(t, "Load", <-result, want)
			})
		}
	}
}

// isBlocked reports whether a statement is waiting for a lock on table.
func isBlocked(t *testing.T, db *sql.DB, table string) bool {
	return number(t, db, "SELECT COUNT(*) FROM pg_locks WHERE NOT granted AND relation = to_regclass('"+table+"')") > 0
}

func TestWitnessWithoutANamesakeDoesNotWarn(t *testing.T) {
	each(t, func(t *testing.T, d database) {
		if got := firstSwap(t, d.witness(t, d.dsn(t, "0"))); got != "" {
			t.Errorf("got the warning %q, want none", got)
		}
	})
}

func TestAClusterStopsBesideANamesakeUntilItIsCured(t *testing.T) {
	for name, cure := range map[string]string{
		// The refusal has left no table.
		"moved":   "ALTER TABLE namesake_old.namesake SET SCHEMA namesake_new",
		"copied":  createNew + "; INSERT INTO namesake_new.namesake TABLE namesake_old.namesake",
		"deleted": "DELETE FROM namesake_old.namesake",
	} {
		t.Run(name, func(t *testing.T) {
			s, log := newSchemas(t, "namesake_old", "another group"), newLog(t)
			w := s.witness(t, "pgx")
			old := w
			old.Table = "namesake_old.namesake"
			first := startWith(t, old, "old", log, slog.LevelWarn)
			wants(t, "Unlock", acquire(t, first, "key").Unlock(t.Context()), nil)
			wants(t, "Leave", first.Leave(t.Context()), nil)

			err := startWith(t, w, "new", log, slog.LevelWarn).WaitReady(t.Context())
			wants(t, "WaitReady", err, distlock.ErrInvalid)
			for _, want := range []string{`"namesake_old.namesake"`, "its own Group", "delete"} {
				if !strings.Contains(fmt.Sprint(err), want) {
					t.Errorf("got %v, want an error with %s", err, want)
				}
			}
			exec(t, s.db, cure)
			acquire(t, startWith(t, w, "cured", log, slog.LevelWarn), "key")
		})
	}
}

// A leader's new connection must not carry its cluster to another table, where the other processes
// wouldn't see its heartbeats.
func TestALeaderDoesNotFollowANewSearchPath(t *testing.T) {
	r, log := newRoles(t, giveOldToApp, "ALTER ROLE ns_app SET search_path = old"), newLog(t)
	db := postgres.openBy(t, r.dsn)
	db.SetMaxIdleConns(0) // so that every call has the latest setting
	c := startWith(t, distlock.SQLWitness{DB: db, Dialect: distlock.Postgres}, "a", log, slog.LevelWarn)
	acquire(t, c, "k")
	exec(t, r.db, "ALTER ROLE ns_app RESET search_path")
	eventually(t, "the log names the old table", func() bool { return strings.Contains(log.String(), "old.distlock_witness") })
	if number(t, r.db, "SELECT COUNT(to_regclass('ns_app.distlock_witness'))") != 0 {
		t.Error("the leader has created a second table")
	}
	exec(t, r.db, "ALTER ROLE ns_app SET search_path = old")
	acquire(t, c, "another key")
}

// Tenants that already have a row each keep working with the same Group.
func TestANamesakeOnlyMattersWithoutTheGroupsRow(t *testing.T) {
	s := newSchemas(t, "namesake_old", "g")
	w := s.witness(t, "pgx")
	exec(t, s.db, "INSERT INTO "+s.old+" VALUES ('g.locks-1', 'v', '{}')")
	// A leader's connection has a new search path.
	for _, prepare := range []string{"SELECT", createNew} {
		exec(t, s.db, prepare)
		_, _, err := w.Swap(t.Context(), "g.locks-2", "", []byte("{}"))
		wants(t, "a page without the record", err, distlock.ErrInvalid)
	}

	exec(t, s.db, "INSERT INTO namesake_new.namesake VALUES ('g', 'w', '{}')")
	reports(t, w, "")
	for name, want := range map[string]bool{"g": false, "g.locks-1": true} {
		_, _, err := w.Load(t.Context(), name)
		wants(t, "Load of "+name, err, nil)
		if _, swapped, err := w.Swap(t.Context(), name, "", []byte("{}")); err != nil || swapped != want {
			t.Errorf("inserting %s = %t, %v, want %t, nil", name, swapped, err, want)
		}
	}
}

func TestEveryTenantsSchemaIsSearched(t *testing.T) {
	const tenants = 120 // more than one query reads
	r := newRoles(t, fmt.Sprintf(`DO $$ BEGIN FOR i IN 1..%d LOOP EXECUTE format('
		CREATE SCHEMA t%%1$s AUTHORIZATION ns_app;
		CREATE TABLE t%%1$s.distlock_witness AS SELECT text ''t%%1$s'' AS group_name;
		CREATE TABLE t%%1$s.distlock_fences AS SELECT %%2$s AS fence;
		GRANT ALL ON ALL TABLES IN SCHEMA t%%1$s TO ns_app', i, i / %[1]d); END LOOP; END $$`, tenants))
	db, last := postgres.openBy(t, r.dsn), fmt.Sprint("t", tenants)
	w := distlock.SQLWitness{DB: db, Dialect: distlock.Postgres}
	_, _, err := w.Load(t.Context(), last)
	for _, err := range []error{err, distlock.SQLGuard{Dialect: distlock.Postgres}.CreateTable(t.Context(), db)} {
		if !errors.Is(err, distlock.ErrInvalid) || !strings.Contains(err.Error(), last+".distlock_") {
			t.Errorf("got %v, want ErrInvalid with the table in %s", err, last)
		}
	}
	_, _, err = w.Load(t.Context(), "a new tenant")
	wants(t, "Load of a new tenant", err, nil)
}
