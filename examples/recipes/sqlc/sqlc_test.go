package sqlc

import (
	"context"
	_ "embed"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/examples/recipes/internal/recipetest"
)

//go:embed schema.sql
var schema string

func TestPausedHolderCannotWriteLate(t *testing.T) {
	pool, err := pgxpool.New(t.Context(), recipetest.Server(t, "DISTLOCK_TEST_POSTGRES"))
	recipetest.Must(t, err)
	defer pool.Close()
	_, err = pool.Exec(t.Context(), schema+"DELETE FROM counters")
	recipetest.Must(t, err)
	recipetest.Must(t, guard.CreateTable(t.Context(), pool))
	update := func(ctx context.Context, lock *distlock.Lock, change recipetest.Change) error {
		return Update(ctx, pool, lock, change)
	}
	recipetest.PausedHolders(t, recipetest.Resource{Update: update, Blocks: true})
}
