package sqltest

import (
	"database/sql"
	"os"
	"strings"
	"testing"

	"github.com/godistlock/distlock"
)

// installOldTrigger does to g's table what Prune did up to v1.0.0-rc.8, if v0.0.1 had used it. The
// names and conditions are the same. The bodies are simpler, and reject every row that they see.
func (d database) installOldTrigger(t *testing.T, db *sql.DB, g distlock.SQLGuard) {
	t.Helper()
	switch d.dialect {
	case distlock.Postgres:
		exec(t, db, "CREATE OR REPLACE FUNCTION distlock_check_floor() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'stale fence'; END $$")
		t.Cleanup(func() { db.Exec("DROP FUNCTION IF EXISTS distlock_check_floor() CASCADE") })
		exec(t, db, "CREATE TRIGGER distlock_floor AFTER INSERT ON "+g.Table+
			" FOR EACH ROW WHEN (NEW.admitted_at = 0 AND NEW.key <> '') EXECUTE PROCEDURE distlock_check_floor()")
	case distlock.MySQL:
		exec(t, db, "CREATE TRIGGER distlock_floor_5eed AFTER INSERT ON "+g.Table+
			" FOR EACH ROW IF NEW.admitted_at = 0 AND NEW.`key` <> x'' THEN SIGNAL SQLSTATE '45000'; END IF")
	case distlock.SQLite:
		exec(t, db, "CREATE TRIGGER distlock_floor_5eed AFTER INSERT ON "+g.Table+
			" WHEN NEW.admitted_at = 0 AND NEW.key <> x'' BEGIN SELECT RAISE(ABORT, 'stale fence'); END")
	}
	exec(t, db, "UPDATE "+g.Table+" SET admitted_at = 1 WHERE LENGTH("+d.key()+") = 0")
}

// dropTriggerStatements runs the manual's query for d, and returns the statements that it
// lists.
func (d database) dropTriggerStatements(t *testing.T, db *sql.DB) (statements []string) {
	t.Helper()
	page, err := os.ReadFile("../../../docs/earlier-versions.md")
	if err != nil {
		t.Fatal(err)
	}
	name := map[distlock.Dialect]string{distlock.Postgres: "PostgreSQL", distlock.MySQL: "MySQL, MariaDB", distlock.SQLite: "SQLite"}[d.dialect]
	_, query, _ := strings.Cut(string(page), "\n-- "+name+"\n")
	query, _, _ = strings.Cut(query, ";")
	rows, err := db.QueryContext(t.Context(), query)
	if err != nil {
		t.Fatalf("%q from docs/earlier-versions.md: got %v, want nil", query, err)
	}
	defer rows.Close()
	for rows.Next() {
		var statement string
		wants(t, "Scan", rows.Scan(&statement), nil)
		statements = append(statements, statement)
	}
	wants(t, "reading the statements", rows.Err(), nil)
	return statements
}

func TestTheGuardWorksBeforeAndAfterDroppingTheOldTrigger(t *testing.T) {
	each(t, func(t *testing.T, d database) {
		db, holdersOf := d.open(t), twoHolders(t)
		g := d.guard(t, db)
		check := func(key string) {
			late, next := holdersOf(key)
			wants(t, "CreateTable", g.CreateTable(t.Context(), db), nil)
			wants(t, "a new key", g.Tx(t.Context(), db, next, nothing), nil)
			wants(t, "a late holder", g.Tx(t.Context(), db, late, nothing), distlock.ErrStaleFence)
			prune(t, db, g, 0, 1)
			wants(t, "a late holder after Prune", g.Tx(t.Context(), db, late, nothing), distlock.ErrStaleFence)
		}
		d.installOldTrigger(t, db, g)
		check("with the trigger")

		statements := d.dropTriggerStatements(t, db)
		if len(statements) != 1 {
			t.Fatalf("got the statements %q, want one", statements)
		}
		exec(t, db, statements[0])
		check("without it")
		wants(t, "a row that the trigger would reject", oldAdmitted(db, g, sql.LevelDefault, 1, "old"), nil)
	})
}

func TestTheCureForATextKeyDropsTheOldTrigger(t *testing.T) {
	dsn := server(t, "DISTLOCK_TEST_POSTGRES")
	db := postgres.openBy(t, dsn)
	g := distlock.SQLGuard{Dialect: distlock.Postgres, Table: postgres.unique(t, db, "fences")}
	exec(t, db, "CREATE TABLE "+g.Table+" (key TEXT PRIMARY KEY, "+otherColumns+")")
	exec(t, db, "INSERT INTO "+g.Table+" (key, fence) VALUES ('', 5), ('a', 9)")
	postgres.installOldTrigger(t, db, g)

	cure(t, db, g, "not BYTEA")
	db = postgres.openBy(t, dsn)
	wants(t, "a stale token", admitted(db, g, sql.LevelDefault, 8, "a"), distlock.ErrStaleFence)
	wants(t, "a token below the floor", admitted(db, g, sql.LevelDefault, 4, "b"), distlock.ErrStaleFence)
}
