package sqltest

import (
	"context"
	"database/sql"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/pgxfence"
	"github.com/jackc/pgx/v5"
)

// A hang is the point at which a database stops responding to a guarded transaction.
type hang struct {
	at      string // the statement, as the driver sends it
	result  error  // what the function returns after its statement
	cancels bool   // the function first cancels ctx, so that database/sql rolls back by itself
}

const hangingStatement = "SELECT 4711"

// check calls transact, which must run body in a guarded transaction over k.
func (h hang) check(t *testing.T, k *link, transact func(ctx context.Context, body func(statementErr error) error) error) {
	// The limit allows for a busy machine. A call that ignores its deadline takes minutes.
	const deadline, limit = 2 * time.Second, 10 * time.Second
	ctx, cancel := context.WithTimeout(t.Context(), deadline)
	defer cancel()
	restore := k.silenceAt(h.at)
	defer restore() // the pool can't close while a connection hangs
	defer time.AfterFunc(limit, restore).Stop()
	began := time.Now()
	err := transact(ctx, func(statementErr error) error {
		if h.cancels {
			cancel()
		}
		return errors.Join(statementErr, h.result)
	})
	if took := time.Since(began); err == nil || took >= limit {
		t.Errorf("Tx() = %v after %s, want an error soon after %s", err, took, deadline)
	}
	k.awaitHanging(t, 1)
}

// behindLink returns d with a link between it and its clients.
func (d database) behindLink(t *testing.T) (database, *link) {
	if d.dialect == distlock.Postgres {
		k := newLink(t, d.dsn(t, ""))
		return onServer(d.dialect, d.driver, k.dsn+" sslmode=disable"), k
	}
	config, err := mysql.ParseDSN(d.dsn(t, ""))
	if err != nil {
		t.Fatal(err)
	}
	k := newLinkTo(t, config.Net, config.Addr)
	config.Net, config.Addr = "tcp", net.JoinHostPort("127.0.0.1", k.port)
	return onServer(d.dialect, d.driver, config.FormatDSN()), k
}

func TestTxReturnsIfTheDatabaseStopsResponding(t *testing.T) {
	const postgres, mariadb = "DISTLOCK_TEST_POSTGRES", "DISTLOCK_TEST_MYSQL"
	for name, c := range map[string]struct {
		variable string
		dialect  distlock.Dialect
		driver   string
		hang     hang
	}{
		"pgx, statement":             {postgres, distlock.Postgres, "pgx", hang{at: hangingStatement}},
		"pgx, commit":                {postgres, distlock.Postgres, "pgx", hang{at: "commit"}},
		"lib/pq, commit":             {postgres, distlock.Postgres, "postgres", hang{at: "COMMIT"}},
		"lib/pq, rollback":           {postgres, distlock.Postgres, "postgres", hang{at: "ROLLBACK", result: errOwn}},
		"mysql, statement":           {mariadb, distlock.MySQL, "mysql", hang{at: hangingStatement}},
		"mysql, commit":              {mariadb, distlock.MySQL, "mysql", hang{at: "COMMIT"}},
		"mysql, rollback":            {mariadb, distlock.MySQL, "mysql", hang{at: "ROLLBACK", result: errOwn}},
		"mysql, background rollback": {mariadb, distlock.MySQL, "mysql", hang{at: "ROLLBACK", cancels: true}},
	} {
		t.Run(name, func(t *testing.T) {
			d := onServer(c.dialect, c.driver, server(t, c.variable))
			g, l := d.guard(t, d.open(t)), lockOf(t, cluster(t), "a")
			linked, k := d.behindLink(t)
			db := linked.openBy(t, linked.dsn(t, ""))
			c.hang.check(t, k, func(ctx context.Context, body func(error) error) error {
				return g.Tx(ctx, db, l, func(tx *sql.Tx) error {
					_, err := tx.ExecContext(ctx, hangingStatement)
					return body(err)
				})
			})
		})
	}
}

func TestPgxfenceReturnsIfTheDatabaseStopsResponding(t *testing.T) {
	for _, h := range []hang{{at: hangingStatement}, {at: "commit"}, {at: "rollback", result: errOwn}} {
		t.Run(h.at, func(t *testing.T) {
			d := onServer(distlock.Postgres, "pgx", server(t, "DISTLOCK_TEST_POSTGRES"))
			g, l := pgxfence.Guard{Table: d.guard(t, d.open(t)).Table}, lockOf(t, cluster(t), "a")
			linked, k := d.behindLink(t)
			pool := linked.pgxPool(t)
			h.check(t, k, func(ctx context.Context, body func(error) error) error {
				return g.Tx(ctx, pool, l, func(tx pgx.Tx) error {
					_, err := tx.Exec(ctx, hangingStatement)
					return body(err)
				})
			})
		})
	}
}

// pgdriver ignores a cancellation, and only respects the deadline of a context.
func TestTxKeepsItsDeadlineIfBeginHangsWithBun(t *testing.T) {
	dsn := server(t, "DISTLOCK_TEST_POSTGRES")
	direct, k := onBun(t, dsn), newLink(t, dsn)
	g, l := direct.guard(t, direct.open(t)), lockOf(t, cluster(t), "a")
	linked := onBun(t, k.dsn)
	db := linked.openBy(t, linked.dsn(t, "")+"&read_timeout=1m")
	hang{at: "BEGIN"}.check(t, k, func(ctx context.Context, _ func(error) error) error {
		return g.Tx(ctx, db, l, nothing)
	})
}
