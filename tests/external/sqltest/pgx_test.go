package sqltest

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/pgxfence"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

func (d database) pgxPool(t *testing.T) *pgxpool.Pool {
	return openPool(t, poolConfig(t, d.dsn(t, "")))
}

func poolConfig(t *testing.T, dsn string) *pgxpool.Config {
	config, err := pgxpool.ParseConfig(dsn)
	if err != nil {
		t.Fatal(err)
	}
	return config
}

func openPool(t *testing.T, config *pgxpool.Config) *pgxpool.Pool {
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	return pool
}

// paused_test.go has more tests of pgxfence.
func TestPgxfenceSharesItsTableWithSQLGuard(t *testing.T) {
	holdersOf := twoHolders(t)
	only(t, distlock.Postgres, func(t *testing.T, d database) {
		ctx, db, pool := t.Context(), d.open(t), d.pgxPool(t)
		native := pgxfence.Guard{Table: d.unique(t, db, "fences")}
		standard := distlock.SQLGuard{Dialect: d.dialect, Table: native.Table}
		run := func(l *distlock.Lock, result error) error {
			return native.Tx(ctx, pool, l, func(pgx.Tx) error { return result })
		}
		wants(t, "CreateTable", native.CreateTable(ctx, pool), nil)
		late, next := holdersOf(d.name)
		wants(t, "a failing function", run(next, errOwn), errOwn)
		wants(t, "after its rollback", run(late, nil), nil)
		wants(t, "the next holder", run(next, nil), nil)
		wants(t, "the late holder with SQLGuard", standard.Tx(ctx, db, late, nothing), distlock.ErrStaleFence)
		if n, err := native.Prune(ctx, pool, 0); n != 1 || err != nil {
			t.Errorf("Prune() = %d, %v, want 1, nil", n, err)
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

func TestPgxfenceAdmit(t *testing.T) {
	only(t, distlock.Postgres, func(t *testing.T, d database) {
		ctx, db, pool := t.Context(), d.open(t), d.pgxPool(t)
		standard := d.guard(t, db)
		native := pgxfence.Guard{Table: standard.Table}
		for _, step := range []struct {
			name  string
			keys  []string
			fence distlock.Fence
			want  error
		}{
			{"new keys with a duplicate", []string{"b", "a", "b"}, 7, nil},
			{"an equal token", []string{"a"}, 7, nil},
			{"a lower token", []string{"a"}, 6, distlock.ErrStaleFence},
			{"one stale key of two", []string{"c", "b"}, 6, distlock.ErrStaleFence},
			{"a key that was rolled back", []string{"c"}, 5, nil},
			{"no keys", nil, 7, distlock.ErrInvalid},
			{"an empty key", []string{""}, 7, distlock.ErrInvalid},
			{"a zero token", []string{"a"}, 0, distlock.ErrInvalid},
			{"an oversized token", []string{"a"}, 1 << 53, distlock.ErrInvalid},
			{"an oversized key", []string{strings.Repeat("k", 1025)}, 7, distlock.ErrLimit},
			{"too many keys", slices.Repeat([]string{"a"}, 65), 7, distlock.ErrLimit},
		} {
			wants(t, step.name, pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
				if len(step.keys) == 1 {
					return native.Admit(ctx, tx, step.keys[0], step.fence)
				}
				return native.AdmitAll(ctx, tx, step.keys, step.fence)
			}), step.want)
		}
		wants(t, "a lower token with SQLGuard", admitted(db, standard, d.levels[0], 6, "b"), distlock.ErrStaleFence)
		wants(t, "a nil transaction", native.Admit(ctx, nil, "a", 7), distlock.ErrInvalid)
		cancelled, cancel := context.WithCancel(ctx)
		cancel()
		wants(t, "a cancelled context", pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
			return native.Admit(cancelled, tx, "a", 7)
		}), context.Canceled)
	})
}

// The commit doesn't get the caller's context, so the driver wouldn't notice that it is done.
func TestPgxfenceDoesNotCommitAfterItsContextEnds(t *testing.T) {
	d := onServer(distlock.Postgres, "pgx", server(t, "DISTLOCK_TEST_POSTGRES"))
	db := d.open(t)
	g, stock := pgxfence.Guard{Table: d.guard(t, db).Table}, stockOf(t, d, db)
	ctx, cancel := context.WithCancel(t.Context())
	wants(t, "Tx", g.Tx(ctx, d.pgxPool(t), lockOf(t, cluster(t), "a"), func(tx pgx.Tx) error {
		defer cancel()
		_, err := tx.Exec(ctx, "UPDATE "+stock+" SET n = 1")
		return err
	}), context.Canceled)
	if n := number(t, db, "SELECT SUM(n) FROM "+stock); n != 0 {
		t.Errorf("got %d writes, want 0", n)
	}
}
