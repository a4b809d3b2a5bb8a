package ent

import (
	"context"
	"database/sql"
	"errors"
	"testing"

	"entgo.io/ent/dialect"
	entsql "entgo.io/ent/dialect/sql"
	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/external/recipes/ent/ent"
	"github.com/godistlock/distlock/tests/external/recipes/internal/proof"
	_ "github.com/jackc/pgx/v5/stdlib"
)

// onTx returns a client that sends its statements to tx.
func onTx(tx *sql.Tx) *ent.Client {
	driver := entsql.NewDriver(dialect.Postgres, entsql.Conn{ExecQuerier: tx})
	return ent.NewClient(ent.Driver(txDriver{driver}))
}

// txDriver leaves the commit and the rollback to the guard.
type txDriver struct{ dialect.Driver }

func (d txDriver) Tx(context.Context) (dialect.Tx, error) { return dialect.NopTx(d), nil }
func (d txDriver) Close() error                           { return nil }

var guard = distlock.SQLGuard{Dialect: distlock.Postgres}

func open(t *testing.T) (*sql.DB, *ent.Client) {
	db, err := sql.Open("pgx", proof.Server(t, "DISTLOCK_TEST_POSTGRES"))
	proof.Must(t, err)
	t.Cleanup(func() { db.Close() })
	client := ent.NewClient(ent.Driver(entsql.OpenDB(dialect.Postgres, db)))
	proof.Must(t, client.Schema.Create(t.Context()))
	client.Item.Delete().ExecX(t.Context())
	proof.Must(t, guard.CreateTable(t.Context(), db))
	return db, client
}

func TestPausedHolderCannotWriteLate(t *testing.T) {
	db, _ := open(t)
	update := func(ctx context.Context, lock *distlock.Lock, change proof.Change) error {
		return guard.Tx(ctx, db, lock, func(tx *sql.Tx) error {
			client := onTx(tx)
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
	proof.Run(t, proof.Resource{Update: update, Blocks: true})
}

func TestOwnTransactionsEndWithTheGuard(t *testing.T) {
	db, outside := open(t)
	ctx, lock := t.Context(), proof.Lock(t, t.Name())
	for commits, result := range []error{errors.New("roll back"), nil} {
		err := guard.Tx(ctx, db, lock, func(tx *sql.Tx) error {
			client := onTx(tx)
			items := client.Item
			a := items.Create().SetID("a").SetCount(0).SaveX(ctx)
			a.Update().SetCount(1).ExecX(ctx)
			items.Create().SetID("b").SetCount(0).AddRelated(a).ExecX(ctx)
			items.CreateBulk(items.Create().SetID("c").SetCount(0).AddRelated(a)).ExecX(ctx)
			inner, err := client.Tx(ctx)
			proof.Must(t, err)
			inner.Item.Create().SetID("d").SetCount(0).ExecX(ctx)
			proof.Must(t, inner.Commit())
			return result
		})
		if rows := outside.Item.Query().CountX(ctx); !errors.Is(err, result) || rows != 4*commits {
			t.Fatalf("%d rows after %d commits; error: %v", rows, commits, err)
		}
	}
}
