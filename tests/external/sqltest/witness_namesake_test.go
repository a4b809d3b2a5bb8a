package sqltest

import (
	"cmp"
	"context"
	"database/sql"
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

// witness returns a witness whose pool has a single connection.
func (s schemas) witness(t *testing.T, driver string) distlock.SQLWitness {
	db := database{driver: driver}.openBy(t, s.dsn)
	db.SetMaxOpenConns(1)
	return distlock.SQLWitness{DB: db, Dialect: distlock.Postgres, Table: s.table}
}

// warningOfFirstSwap inserts the row of the group "g", and returns the warning that this causes.
func warningOfFirstSwap(t *testing.T, w distlock.Witness) (warning string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	ctx = base.WithNamesakeReport(ctx, func(text string) { warning += text })
	version, swapped, err := w.Swap(ctx, "g", "", []byte("{}"))
	if err != nil || !swapped || ctx.Err() != nil {
		t.Fatalf("Swap() = %t, %v with the context's error %v, want true and no errors", swapped, err, ctx.Err())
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

func TestWitnessWarnsOfTheSameGroupInAnotherSchema(t *testing.T) {
	const advice = `set SQLWitness.Table to "namesake_old.namesake"`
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
		want    string // "" means no warning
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
		"a locked table": {want: unread, prepare: func(t *testing.T, s schemas, _ *distlock.SQLWitness) {
			tx := begin(t, s.db, sql.LevelDefault)
			t.Cleanup(func() { _ = tx.Rollback() })
			exec(t, tx, "LOCK TABLE "+s.old)
		}},
	} {
		for _, driver := range []string{"pgx", "postgres"} {
			t.Run(name+", "+driver, func(t *testing.T) {
				s := newSchemas(t, cmp.Or(c.schema, "namesake_old"), "g")
				w := s.witness(t, driver)
				c.prepare(t, s, &w)
				if got := warningOfFirstSwap(t, w); !strings.Contains(got, c.want) || c.want == "" && got != "" {
					t.Errorf("got the warning %q, want %q", got, c.want)
				}
			})
		}
	}
}

// The connection may carry settings of the application's, such as the search path.
func TestALockedNamesakeDoesNotCostTheConnection(t *testing.T) {
	for _, driver := range []string{"pgx", "postgres"} {
		t.Run(driver, func(t *testing.T) {
			s := newSchemas(t, "namesake_old", "g")
			w := s.witness(t, driver)
			tx := begin(t, s.db, sql.LevelDefault)
			defer func() { _ = tx.Rollback() }()
			exec(t, tx, "LOCK TABLE "+s.old)
			exec(t, w.DB, "SET application_name = 'kept'")
			warningOfFirstSwap(t, w)
			var name string
			if err := w.DB.QueryRowContext(t.Context(), "SHOW application_name").Scan(&name); err != nil || name != "kept" {
				t.Errorf("got the setting %q and the error %v, want the original connection's", name, err)
			}
		})
	}
}

func TestWitnessWithoutANamesakeDoesNotWarn(t *testing.T) {
	each(t, func(t *testing.T, d database) {
		if got := warningOfFirstSwap(t, d.witness(t, d.dsn(t, "0"))); got != "" {
			t.Errorf("got the warning %q, want none", got)
		}
	})
}

func TestAClusterLogsANamesakeAndStarts(t *testing.T) {
	s := newSchemas(t, "namesake_old", "distlock")
	log := newLog(t)
	acquire(t, startWith(t, s.witness(t, "pgx"), "a", log, slog.LevelWarn), "key")
	if got := strings.Count(log.String(), "namesake_old.namesake"); got != 1 {
		t.Errorf("the log names the old table %d times, want once", got)
	}
}

// A process asks before it writes its notice, and again when its own table has that row.
func TestLoadReportsTheRecordsOfNamesakes(t *testing.T) {
	for _, driver := range []string{"pgx", "postgres"} {
		t.Run(driver, func(t *testing.T) {
			w := newSchemas(t, "namesake_old", "g").witness(t, driver)
			want := func(group, want string) {
				t.Helper()
				var got string
				ctx := base.WithNamesakeRecords(t.Context(), func(record []byte, remedy string) { got += string(record) + " " + remedy })
				if _, _, err := w.Load(ctx, group); err != nil || got != want {
					t.Errorf("Load(%q) reports %q with the error %v, want %q", group, got, err, want)
				}
			}
			const report = `{} set SQLWitness.Table to "namesake_old.namesake"`
			want("g", report)
			warningOfFirstSwap(t, w)
			want("g", report)
			want("h", "")
		})
	}
}
