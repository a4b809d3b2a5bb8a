package sqltest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

// handMade returns a witness whose table has the right columns, an ID, and the given keys.
func (d database) handMade(t *testing.T, dsn, keys string) distlock.SQLWitness {
	w := d.witness(t, dsn)
	exec(t, w.DB, "CREATE TABLE "+w.Table+" (id INTEGER NOT NULL DEFAULT 1, group_name VARCHAR(64) NOT NULL, "+
		"version VARCHAR(64) NOT NULL, record TEXT NOT NULL"+keys+")")
	return w
}

// cureKey checks that w creates no record until the SQL in its error has run, and then only one.
func cureKey(t *testing.T, w distlock.SQLWitness) {
	t.Helper()
	_, _, err := w.Load(t.Context(), "g")
	wants(t, "Load", err, distlock.ErrInvalid)
	_, _, err = w.Swap(t.Context(), "g", "", []byte("{}"))
	wants(t, "Swap", err, distlock.ErrInvalid)

	_, statement, found := strings.Cut(fmt.Sprint(err), "; run: ")
	if !found {
		t.Fatalf("Swap() = %v, want a statement that fixes the table", err)
	}
	exec(t, w.DB, statement)
	swap(t, w, "")
	if _, swapped, err := w.Swap(t.Context(), "g", "", []byte("{}")); swapped || err != nil {
		t.Errorf("a second creation: Swap() = %t, %v, want false, nil", swapped, err)
	}
}

func TestWitnessCreatesNoRecordWithoutAUniqueKey(t *testing.T) {
	eachWitness(t, func(t *testing.T, d database, dsn string) {
		for _, keys := range []string{"", ", PRIMARY KEY (version)", ", UNIQUE (group_name, version)"} {
			w := d.handMade(t, dsn, keys)
			exec(t, w.DB, "CREATE INDEX "+w.Table+"_plain ON "+w.Table+" (group_name)")
			cureKey(t, w)
		}
	})
}

func TestWitnessFindsTheKeyOfAQualifiedTable(t *testing.T) {
	each(t, func(t *testing.T, d database) {
		w := d.handMade(t, d.dsn(t, "0"), "")
		schema := "main"
		if query := map[distlock.Dialect]string{distlock.Postgres: "SELECT current_schema()", distlock.MySQL: "SELECT DATABASE()"}[d.dialect]; query != "" {
			wants(t, query, w.DB.QueryRowContext(t.Context(), query).Scan(&schema), nil)
		}
		w.Table = schema + "." + w.Table
		cureKey(t, w)
	})
}

func TestWitnessAcceptsAnyUniqueKey(t *testing.T) {
	eachWitness(t, func(t *testing.T, d database, dsn string) {
		w := d.handMade(t, dsn, ", PRIMARY KEY (version), UNIQUE (group_name)")
		if d.dialect != distlock.SQLite { // which can't insert into a view
			view := w.Table + "_view"
			exec(t, w.DB, "CREATE VIEW "+view+" AS SELECT * FROM "+w.Table)
			defer exec(t, w.DB, "DROP VIEW "+view)
			if _, swapped, err := (distlock.SQLWitness{DB: w.DB, Dialect: d.dialect, Table: view}).Swap(t.Context(), "v", "", []byte("{}")); !swapped {
				t.Errorf("through a view: Swap() = false, %v, want true", err)
			}
		}
		swap(t, w, "")
	})
}

// A running cluster must survive the update that brings the check.
func TestWitnessKeepsARecordWithoutAUniqueKey(t *testing.T) {
	eachWitness(t, func(t *testing.T, d database, dsn string) {
		w := d.handMade(t, dsn, "")
		exec(t, w.DB, "INSERT INTO "+w.Table+" (group_name, version, record) VALUES ('g', 'v1', '{}')")
		_, version, err := w.Load(t.Context(), "g")
		wants(t, "Load", err, nil)
		swap(t, w, version)
		_, _, err = w.Swap(t.Context(), "g.locks-1", "", []byte("{}"))
		wants(t, "creating a page", err, nil)
	})
}

func TestClusterStopsOverAWitnessWithoutAUniqueKey(t *testing.T) {
	eachWitness(t, func(t *testing.T, d database, dsn string) {
		_, err := distlock.Join(distlock.Config{
			Bind: "127.0.0.1:0", Expect: 1, Group: "g", Insecure: true, Witness: d.handMade(t, dsn, ""), JoinTimeout: time.Minute,
		})
		wants(t, "Join", err, distlock.ErrInvalid)
	})
}
