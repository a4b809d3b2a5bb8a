package sqltest

import (
	"testing"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/pgxfence"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

func (d database) pgxPool(t *testing.T) *pgxpool.Pool {
	pool, err := pgxpool.New(t.Context(), d.dsn(t, ""))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	return pool
}

// paused_test.go has more tests of pgxfence.
func TestPgxfenceSharesItsTableWithSQLGuard(t *testing.T) {
	c := cluster(t)
	only(t, distlock.Postgres, func(t *testing.T, d database) {
		ctx, db, pool := t.Context(), d.open(t), d.pgxPool(t)
		native := pgxfence.Guard{Table: d.unique(t, db, "fences")}
		standard := distlock.SQLGuard{Dialect: d.dialect, Table: native.Table}
		run := func(l *distlock.Lock, result error) error {
			return native.Tx(ctx, pool, l, func(pgx.Tx) error { return result })
		}
		wants(t, "CreateTable", native.CreateTable(ctx, pool), nil)
		late, next := twoHolders(t, c, d.name)
		wants(t, "a failing function", run(next, errOwn), errOwn)
		wants(t, "after its rollback", run(late, nil), nil)
		wants(t, "the next holder", run(next, nil), nil)
		wants(t, "the late holder with SQLGuard", standard.Tx(ctx, db, late, nothing), distlock.ErrStaleFence)
		if n, err := native.Prune(ctx, pool, 0); n != 1 || err != nil {
			t.Errorf("Prune removed %d rows, %v", n, err)
		}
		wants(t, "the late holder after Prune", run(late, nil), distlock.ErrStaleFence)
		conn, err := pool.Acquire(ctx)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Release()
		for _, single := range []pgxfence.DB{conn, conn.Conn()} {
			wants(t, "Tx on one connection", native.Tx(ctx, single, next, func(pgx.Tx) error {
				wants(t, "a nested Tx", native.Tx(ctx, single, next, func(pgx.Tx) error { return nil }), distlock.ErrInvalid)
				return nil
			}), nil)
		}
		wants(t, "Downgrade", next.Downgrade(ctx), nil)
		wants(t, "a shared lock", run(next, nil), distlock.ErrInvalid)
		wants(t, "no lock", run(nil, nil), distlock.ErrInvalid)
	})
}
