package sqltest

import (
	"database/sql"
	"testing"

	"github.com/godistlock/distlock"
)

// In transaction mode, PgBouncer gives each transaction another connection to the server.
func TestTxBehindPgBouncer(t *testing.T) {
	d := database{name: "pgbouncer", dialect: distlock.Postgres, driver: "pgx"}
	db := d.openBy(t, server(t, "DISTLOCK_TEST_PGBOUNCER")+" default_query_exec_mode=exec")
	g, c := d.guard(t, db), cluster(t)

	var earlier *distlock.Lock
	for range 10 { // more transactions than PgBouncer has connections
		lock := lockOf(t, c, "a")
		wants(t, "Tx", g.Tx(t.Context(), db, lock, func(tx *sql.Tx) error {
			if ms := number(t, tx, idleTimeoutSQL); ms != 10000 {
				t.Errorf("idle timeout = %d ms, want 10000", ms)
			}
			return nil
		}), nil)
		if earlier != nil {
			wants(t, "Tx of the earlier holder", g.Tx(t.Context(), db, earlier, nothing), distlock.ErrStaleFence)
		}
		wants(t, "Unlock", lock.Unlock(t.Context()), nil)
		earlier = lock
	}
	if ms := number(t, db, idleTimeoutSQL); ms != 0 {
		t.Errorf("other clients of the pool inherit a limit of %d ms", ms)
	}
}
