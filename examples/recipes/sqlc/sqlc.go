// Package sqlc runs sqlc's generated queries inside a transaction that pgxfence manages. pgxfence
// is the pgx counterpart of distlock.SQLGuard and uses the same table.
package sqlc

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/pgxfence"
	"github.com/godistlock/distlock/examples/recipes/sqlc/store"
)

//go:generate go run github.com/sqlc-dev/sqlc/cmd/sqlc@v1.31.1 generate

// Call guard.CreateTable once before the first Update. CreateTable and Prune require a pool.
var guard = pgxfence.Guard{Table: "public.distlock_fences"}

// Update applies change to the counter named by lock's key. db is a pool or a *pgx.Conn. The error
// matches distlock.ErrStaleFence if a newer holder has already used the counter.
func Update(ctx context.Context, db pgxfence.DB, lock *distlock.Lock, change func(count int64) int64) error {
	return guard.Tx(ctx, db, lock, func(tx pgx.Tx) error {
		queries := store.New(tx)
		count, err := queries.Count(ctx, lock.Key())
		if err != nil {
			return err
		}
		return queries.SetCount(ctx, store.SetCountParams{Key: lock.Key(), Count: change(count)})
	})
}
