// Package ent runs an ent client inside a transaction that distlock.SQLGuard manages:
//
//	err := guard.Tx(ctx, db, lock, func(tx *sql.Tx) error {
//		client := ent.NewClient(ent.Driver(Driver(tx))) // your generated package
//		item, err := client.Item.Get(ctx, id)
//		if err != nil {
//			return err
//		}
//		return item.Update().SetCount(item.Count - 1).Exec(ctx)
//	})
//
// Load entities inside the function: one that was loaded elsewhere writes through its own client
// and bypasses the guard. Repeat any calls to Use and Intercept on the new client.
//
// Commit and Rollback on client.Tx are no-ops, so return every error to the guard. Don't call
// BeginTx.
package ent

import (
	"context"
	"database/sql"

	"entgo.io/ent/dialect"
	entsql "entgo.io/ent/dialect/sql"
)

//go:generate go run generate.go

// Driver returns an ent driver that sends all statements to tx.
func Driver(tx *sql.Tx) dialect.Driver {
	return txDriver{entsql.NewDriver(dialect.Postgres, entsql.Conn{ExecQuerier: tx})}
}

// txDriver leaves committing and rolling back to the guard. Without it, ent panics when it tries to
// begin a transaction of its own.
type txDriver struct{ dialect.Driver }

func (d txDriver) Tx(context.Context) (dialect.Tx, error) { return dialect.NopTx(d), nil }
func (d txDriver) Close() error                           { return nil }
