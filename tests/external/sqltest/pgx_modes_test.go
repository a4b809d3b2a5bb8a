package sqltest

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/pgxfence"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

// pgxfence sends BEGIN in a batch with the guard's statement, and pgx has a separate
// implementation of batches for each query mode.

// inEachQueryMode runs test in each of pgx's query modes, both directly and through PgBouncer. d
// always connects directly.
func inEachQueryMode(t *testing.T, test func(t *testing.T, d database, config *pgxpool.Config)) {
	routes := map[string]string{"direct": "DISTLOCK_TEST_POSTGRES", "pgbouncer": "DISTLOCK_TEST_PGBOUNCER"}
	for route, variable := range routes {
		for _, mode := range []string{"cache_statement", "cache_describe", "describe_exec", "exec", "simple_protocol"} {
			if route == "pgbouncer" && mode == "cache_statement" {
				continue // our PgBouncer doesn't track prepared statements
			}
			t.Run(route+"/"+mode, func(t *testing.T) {
				d := onServer(distlock.Postgres, "pgx", server(t, "DISTLOCK_TEST_POSTGRES"))
				test(t, d, poolConfig(t, server(t, variable)+" default_query_exec_mode="+mode))
			})
		}
	}
}

func doNothing(pgx.Tx) error { return nil }

func wantNoAcquiredConns(t *testing.T, pool *pgxpool.Pool) {
	t.Helper()
	if n := pool.Stat().AcquiredConns(); n != 0 {
		t.Errorf("got %d connections in use, want 0", n)
	}
}

func TestPgxfenceAdmitsInsideItsTransaction(t *testing.T) {
	holdersOf := twoHolders(t)
	inEachQueryMode(t, func(t *testing.T, d database, config *pgxpool.Config) {
		ctx, db, pool := t.Context(), d.open(t), openPool(t, config)
		standard := d.guard(t, db)
		g := pgxfence.Guard{Table: standard.Table}
		key := t.Name() + ` '; \ $1` + "\x00\xff"
		late, next := holdersOf(key)

		wants(t, "a failing function", g.Tx(ctx, pool, next, func(pgx.Tx) error { return errOwn }), errOwn)
		wants(t, "the late holder after that rollback", g.Tx(ctx, pool, late, doNothing), nil)
		wants(t, "the next holder", g.Tx(ctx, pool, next, doNothing), nil)
		wants(t, "the late holder", g.Tx(ctx, pool, late, doNothing), distlock.ErrStaleFence)
		if got := d.stored(t, db, standard, key); got != next.Fence() {
			t.Errorf("got the stored token %d, want %d", got, next.Fence())
		}
		wantNoAcquiredConns(t, pool)
	})
}

func TestPgxfenceAppliesItsOptions(t *testing.T) {
	lock := lockOf(t, cluster(t), "a")
	inEachQueryMode(t, func(t *testing.T, d database, config *pgxpool.Config) {
		ctx, db, pool := t.Context(), d.open(t), openPool(t, config)
		g := pgxfence.Guard{Table: d.guard(t, db).Table}
		for _, g.Options = range []pgx.TxOptions{
			{IsoLevel: pgx.Serializable},
			{BeginQuery: "BEGIN; SET TRANSACTION ISOLATION LEVEL SERIALIZABLE"}, // not valid in a batch
		} {
			var level string
			wants(t, "Tx", g.Tx(ctx, pool, lock, func(tx pgx.Tx) error {
				wantIdleTimeout(t, "in Tx", tx, 10000)
				return tx.QueryRow(ctx, "SHOW transaction_isolation").Scan(&level)
			}), nil)
			if level != "serializable" {
				t.Errorf("%+v: got the isolation level %q, want serializable", g.Options, level)
			}
		}

		g.Options = pgx.TxOptions{CommitQuery: "SELECT 1/0"}
		err := g.Tx(ctx, pool, lock, doNothing)
		const divisionByZero = "22012"
		if failure, ok := errors.AsType[*pgconn.PgError](err); !ok || failure.Code != divisionByZero {
			t.Errorf("got %v, want the error of the CommitQuery", err)
		}
	})
}

// The guard's statement fails while it is prepared, when it is executed, or not at all because
// BEGIN has failed before it.
func TestPgxfenceRecoversFromAFailedFirstStatement(t *testing.T) {
	lock := lockOf(t, cluster(t), "a")
	inEachQueryMode(t, func(t *testing.T, d database, config *pgxpool.Config) {
		ctx, db, pool := t.Context(), d.open(t), openPool(t, config)
		table := d.guard(t, db).Table
		for want, g := range map[string]pgxfence.Guard{
			"CreateTable creates that table": {Table: table + "_missing"},
			"read-only transaction":          {Table: table, Options: pgx.TxOptions{AccessMode: pgx.ReadOnly}},
			"syntax error":                   {Table: table, Options: pgx.TxOptions{IsoLevel: "unknown"}},
		} {
			err := g.Tx(ctx, pool, lock, func(pgx.Tx) error { return errOwn })
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want an error with %q", err, want)
			}
			wantNoAcquiredConns(t, pool)
			wants(t, "the next Tx", pgxfence.Guard{Table: table}.Tx(ctx, pool, lock, doNothing), nil)
		}
		if n := pool.Stat().NewConnsCount(); n != 1 {
			t.Errorf("the pool has opened %d connections, want 1", n)
		}
	})
}

// The writers share a lock, so only the guard's row keeps them apart. Under REPEATABLE READ, its
// statement then fails with serialization errors, which Tx must retry.
func TestPgxfenceRetriesItsFirstStatement(t *testing.T) {
	const writers, rounds = 6, 5 // more writers than PgBouncer has connections
	lock := lockOf(t, cluster(t), "a")
	inEachQueryMode(t, func(t *testing.T, d database, config *pgxpool.Config) {
		config.MaxConns = writers
		ctx, db, pool := t.Context(), d.open(t), openPool(t, config)
		g := pgxfence.Guard{Table: d.guard(t, db).Table, Options: pgx.TxOptions{IsoLevel: pgx.RepeatableRead}}
		stock := stockOf(t, d, db)
		var all sync.WaitGroup
		for range writers {
			all.Go(func() {
				for range rounds {
					wants(t, "Tx", g.Tx(ctx, pool, lock, func(tx pgx.Tx) error {
						_, err := tx.Exec(ctx, "UPDATE "+stock+" SET n = n + 1 WHERE sku = $1", "a")
						return err
					}), nil)
				}
			})
		}
		all.Wait()
		if n := number(t, db, "SELECT SUM(n) FROM "+stock); n != writers*rounds {
			t.Errorf("got %d writes, want %d", n, writers*rounds)
		}
		wantNoAcquiredConns(t, pool)
	})
}

// tenantPool selects a tenant in each transaction, as applications with row-level security do. It
// inherits all other methods of the pool.
type tenantPool struct{ *pgxpool.Pool }

func (p tenantPool) BeginTx(ctx context.Context, options pgx.TxOptions) (pgx.Tx, error) {
	options.BeginQuery = "BEGIN; SET LOCAL app.tenant = 'anna'"
	return p.Pool.BeginTx(ctx, options)
}

func TestPgxfenceCallsBeginTxOfAWrapper(t *testing.T) {
	only(t, distlock.Postgres, func(t *testing.T, d database) {
		ctx, g := t.Context(), pgxfence.Guard{Table: d.guard(t, d.open(t)).Table}
		var tenant string
		wants(t, "Tx", g.Tx(ctx, tenantPool{d.pgxPool(t)}, lockOf(t, cluster(t), "a"), func(tx pgx.Tx) error {
			return tx.QueryRow(ctx, "SHOW app.tenant").Scan(&tenant)
		}), nil)
		if tenant != "anna" {
			t.Errorf("got the tenant %q, want anna", tenant)
		}
	})
}

func TestPgxfenceDoesNotBlameItsTableForAClosedPool(t *testing.T) {
	only(t, distlock.Postgres, func(t *testing.T, d database) {
		pool := d.pgxPool(t)
		pool.Close()
		_, want := pool.Acquire(t.Context())
		err := pgxfence.Guard{}.Tx(t.Context(), pool, lockOf(t, cluster(t), "a"), doNothing)
		if err == nil || err.Error() != want.Error() {
			t.Errorf("got %v, want %v", err, want)
		}
	})
}
