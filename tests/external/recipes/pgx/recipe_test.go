package pgx

import (
	"context"
	_ "embed"
	"testing"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/pgxfence"
	"github.com/godistlock/distlock/tests/external/recipes/internal/proof"
	"github.com/godistlock/distlock/tests/external/recipes/pgx/store"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

//go:embed schema.sql
var schema string

var guard = pgxfence.Guard{Table: "public.distlock_fences"} // call CreateTable once

func TestPausedHolderCannotWriteLate(t *testing.T) {
	pool, err := pgxpool.New(t.Context(), proof.Server(t, "DISTLOCK_TEST_POSTGRES"))
	proof.Must(t, err)
	defer pool.Close()
	_, err = pool.Exec(t.Context(), schema+"DELETE FROM counters")
	proof.Must(t, err)
	proof.Must(t, guard.CreateTable(t.Context(), pool))
	update := func(ctx context.Context, lock *distlock.Lock, change proof.Change) error {
		return guard.Tx(ctx, pool, lock, func(tx pgx.Tx) error {
			queries := store.New(tx)
			count, err := queries.Count(ctx, lock.Key())
			if err != nil {
				return err
			}
			return queries.SetCount(ctx, store.SetCountParams{Key: lock.Key(), Count: change(count)})
		})
	}
	proof.Run(t, proof.Resource{Update: update, Blocks: true})
}
