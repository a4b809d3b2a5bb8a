// These tests need the client that "go generate" writes.

//go:build entclient

package ent

import (
	"context"
	"database/sql"
	"errors"
	"testing"

	"entgo.io/ent/dialect"
	entsql "entgo.io/ent/dialect/sql"
	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/examples/recipes/ent/ent"
	"github.com/godistlock/distlock/examples/recipes/internal/recipetest"
)

var guard = distlock.SQLGuard{Dialect: distlock.Postgres, Table: "public.distlock_fences"}

func open(t *testing.T) (*sql.DB, *ent.Client) {
	db, err := sql.Open("pgx", recipetest.Server(t, "DISTLOCK_TEST_POSTGRES"))
	recipetest.Must(t, err)
	t.Cleanup(func() { db.Close() })
	client := ent.NewClient(ent.Driver(entsql.OpenDB(dialect.Postgres, db)))
	recipetest.Must(t, client.Schema.Create(t.Context()))
	client.Item.Delete().ExecX(t.Context())
	recipetest.Must(t, guard.CreateTable(t.Context(), db))
	return db, client
}

func TestPausedHolderCannotWriteLate(t *testing.T) {
	db, _ := open(t)
	update := func(ctx context.Context, lock *distlock.Lock, change recipetest.Change) error {
		return guard.Tx(ctx, db, lock, func(tx *sql.Tx) error {
			client := ent.NewClient(ent.Driver(Driver(tx)))
			item, err := client.Item.Get(ctx, lock.Key())
			if ent.IsNotFound(err) {
				item, err = client.Item.Create().SetID(lock.Key()).SetCount(0).Save(ctx)
			}
			if err != nil {
				return err
			}
			return item.Update().SetCount(change(item.Count)).Exec(ctx)
		})
	}
	recipetest.PausedHolders(t, recipetest.Resource{Update: update, Blocks: true})
}

func TestOwnTransactionsEndWithTheGuard(t *testing.T) {
	db, outside := open(t)
	ctx, lock := t.Context(), recipetest.Lock(t, t.Name())
	for commits, result := range []error{errors.New("roll back"), nil} {
		err := guard.Tx(ctx, db, lock, func(tx *sql.Tx) error {
			client := ent.NewClient(ent.Driver(Driver(tx)))
			items := client.Item
			a := items.Create().SetID("a").SetCount(0).SaveX(ctx)
			a.Update().SetCount(1).ExecX(ctx)
			items.Create().SetID("b").SetCount(0).AddRelated(a).ExecX(ctx)
			items.CreateBulk(items.Create().SetID("c").SetCount(0).AddRelated(a)).ExecX(ctx)
			inner, err := client.Tx(ctx)
			recipetest.Must(t, err)
			inner.Item.Create().SetID("d").SetCount(0).ExecX(ctx)
			recipetest.Must(t, inner.Commit())
			return result
		})
		if rows := outside.Item.Query().CountX(ctx); !errors.Is(err, result) || rows != 4*commits {
			t.Fatalf("got %d rows and error %v, want %d and %v", rows, err, 4*commits, result)
		}
	}
}
