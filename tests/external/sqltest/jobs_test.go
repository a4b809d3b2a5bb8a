package sqltest

import (
	"context"
	"database/sql"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/pgxfence"
	"github.com/jackc/pgx/v5"
)

// guardedTx runs a guard's Tx under the lock in ctx, with a function that returns result.
type guardedTx func(ctx context.Context, result error) error

func TestPrunedJobRestartsWithSQLGuard(t *testing.T) {
	each(t, func(t *testing.T, d database) {
		db := d.open(t)
		g := d.guard(t, db)
		checkPrunedJobRestarts(t, db, g, func(ctx context.Context, result error) error {
			return g.Tx(ctx, db, distlock.LockFrom(ctx), func(*sql.Tx) error { return result })
		})
	})
}

func TestPrunedJobRestartsWithPgxfence(t *testing.T) {
	only(t, distlock.Postgres, func(t *testing.T, d database) {
		db, pool := d.open(t), d.pgxPool(t)
		g := d.guard(t, db)
		checkPrunedJobRestarts(t, db, g, func(ctx context.Context, result error) error {
			return pgxfence.Guard{Table: g.Table}.Tx(ctx, pool, distlock.LockFrom(ctx), func(pgx.Tx) error { return result })
		})
		if got := pool.Stat().NewConnsCount(); got != 1 {
			t.Errorf("got %d connections, want 1: the rollback must precede the cancellation", got)
		}
	})
}

// checkPrunedJobRestarts raises the floor above the token of a singleton that ignores errors.
func checkPrunedJobRestarts(t *testing.T, db *sql.DB, g distlock.SQLGuard, tx guardedTx) {
	c := cluster(t)
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	runs := make(chan context.Context, 3)
	running.Go(func() {
		wants(t, "RunSingleton", c.RunSingleton(ctx, "worker", func(ctx context.Context) error {
			runs <- ctx
			<-ctx.Done()
			return nil
		}), nil)
	})
	nextRun := func() (run context.Context) {
		select {
		case run = <-runs:
		case <-ctx.Done():
			t.Fatal("got no run within a minute, want one")
		}
		return run
	}

	first := nextRun()
	wants(t, "the first write", tx(first, nil), nil)
	wants(t, "the function's own error", tx(first, distlock.ErrStaleFence), distlock.ErrStaleFence)
	wants(t, "the run's context after that error", context.Cause(first), nil)

	wants(t, "a newer token for another key", g.Tx(ctx, db, lockOf(t, c, "other"), nothing), nil)
	if got, err := g.Prune(ctx, db, 0); got != 2 || err != nil {
		t.Fatalf("Prune() = %d, %v, want 2, nil", got, err)
	}
	wants(t, "a write after Prune", tx(first, nil), distlock.ErrStaleFence)
	wants(t, "the run's context after the rejection", context.Cause(first), distlock.ErrStaleFence)

	wants(t, "the next run's write", tx(nextRun(), nil), nil)
	if got, err := c.Jobs(ctx); err != nil || len(got) != 1 || !strings.Contains(got[0].Last.Err, "Prune") {
		t.Errorf("Jobs() = %+v, %v, want one job whose last error mentions Prune", got, err)
	}
}
