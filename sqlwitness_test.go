package distlock_test

import (
	"database/sql"
	"errors"
	"strings"
	"testing"

	"github.com/godistlock/distlock"
)

// tests/external/sqltest has the tests with databases.
func TestSQLWitnessRejectsBadInput(t *testing.T) {
	unused := new(sql.DB)
	for _, c := range []struct {
		witness     distlock.SQLWitness
		group, want string
		hasTable    bool
	}{
		{distlock.SQLWitness{Dialect: distlock.Postgres}, "g", "SQLWitness.DB: it must not be nil", true},
		{distlock.SQLWitness{DB: unused}, "g", `SQLWitness.Dialect "": it must be "postgres"`, false},
		{distlock.SQLWitness{DB: unused, Dialect: "pgx"}, "g", `SQLWitness.Dialect "pgx"`, false},
		{distlock.SQLWitness{DB: unused, Dialect: distlock.MySQL, Table: "a`; --"}, "g", "SQLWitness.Table \"a`; --\": it must be a plain name", false},
		{distlock.SQLWitness{DB: unused, Dialect: distlock.SQLite, Table: "a.b.c"}, "g", `SQLWitness.Table "a.b.c"`, false},
		{distlock.SQLWitness{DB: unused, Dialect: distlock.MySQL}, strings.Repeat("g", 65), "it has 65 bytes; use at most 64", true},
	} {
		_, _, loadErr := c.witness.Load(t.Context(), c.group)
		_, _, swapErr := c.witness.Swap(t.Context(), c.group, "", []byte("{}"))
		errs := []error{loadErr, swapErr}
		if statement, err := c.witness.TableSQL(); !c.hasTable {
			errs = append(errs, err)
		} else if err != nil || !strings.Contains(statement, "distlock_witness") {
			t.Errorf("TableSQL = %q, %v; want the default table", statement, err)
		}
		for _, err := range errs {
			if !errors.Is(err, distlock.ErrInvalid) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v; want ErrInvalid with %q", err, c.want)
			}
		}
	}
}
