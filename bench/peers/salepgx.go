//go:build linux

package main

import (
	"context"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/pgxfence"
	"github.com/godistlock/distlock/examples/recipes/hotkey"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
)

// These sale methods use pgx without database/sql. pgxfence sends BEGIN along with the first
// statement, which saves a round trip. Any pgx program can do that, so the other methods do too.

// pgxTransact is hotkey.Transact for pgx.
type pgxTransact func(ctx context.Context, sku string, fn pgxFunc) error

type pgxFunc = func(context.Context, pgx.Tx) error

var pgxGuard pgxfence.Guard

// underPgxfence is hotkey.Fenced with pgxfence, and has the same options.
func underPgxfence(ctx context.Context, addrs []string, pool *pgxpool.Pool) (pgxTransact, error) {
	cluster, err := joinAsClient(ctx, addrs)
	return func(ctx context.Context, sku string, fn pgxFunc) error {
		return cluster.Do(ctx, sku, func(ctx context.Context, _ distlock.Fence) error {
			return pgxGuard.Tx(ctx, pool, distlock.LockFrom(ctx), func(tx pgx.Tx) error { return fn(ctx, tx) })
		}, distlock.Wait(2*time.Second), distlock.TTL(5*time.Second), distlock.AsyncUnlock())
	}, err
}

func underEtcdWithPgx(ctx context.Context, addrs []string, pool *pgxpool.Pool) (pgxTransact, error) {
	do, err := etcdDo(ctx, addrs)
	return func(ctx context.Context, sku string, fn pgxFunc) error {
		return do(ctx, sku, func(fence distlock.Fence) error {
			return inPgxTx(ctx, pool, func(ctx context.Context, tx pgx.Tx) error {
				if err := pgxGuard.Admit(ctx, tx, sku, fence); err != nil {
					return err
				}
				return fn(ctx, tx)
			})
		})
	}, err
}

func withoutLockWithPgx(_ context.Context, _ []string, pool *pgxpool.Pool) (pgxTransact, error) {
	return func(ctx context.Context, _ string, fn pgxFunc) error { return inPgxTx(ctx, pool, fn) }, nil
}

// inPgxTx runs fn in a transaction. fn must start with QueryRow.
func inPgxTx(ctx context.Context, pool *pgxpool.Pool, fn pgxFunc) error {
	tx := &lazyTx{pool: pool}
	defer func() { _ = tx.Rollback(ctx) }() // no-op after a commit
	if err := fn(ctx, tx); err != nil {
		return err
	}
	return tx.Commit(ctx)
}

// lazyTx is a transaction that begins with its first QueryRow.
type lazyTx struct {
	pgx.Tx // nil until then
	pool   *pgxpool.Pool
}

func (l *lazyTx) QueryRow(ctx context.Context, query string, args ...any) pgx.Row {
	if l.Tx != nil {
		return l.Tx.QueryRow(ctx, query, args...)
	}
	return rowFunc(func(dest ...any) error {
		batch := new(pgx.Batch)
		batch.BeginTx(pgx.TxOptions{})
		batch.Queue(query, args...).QueryRow(func(row pgx.Row) error { return row.Scan(dest...) })
		results := l.pool.SendBatch(ctx, batch)
		l.Tx = results.Tx()
		return results.Close()
	})
}

type rowFunc func(dest ...any) error

func (f rowFunc) Scan(dest ...any) error { return f(dest...) }

// openPgxInstance is openInstance for a method with connectPgx. The instance's other queries
// share the pool of its sales.
func (m saleMethod) openPgxInstance(ctx context.Context, lockServers []string, database string) (instance, error) {
	cfg, err := pgxpool.ParseConfig(postgresDSN(database))
	if err != nil {
		return instance{}, err
	}
	cfg.MaxConns = poolSize
	// As in openPool, checking a connection must not cost a round trip.
	cfg.ShouldPing = func(context.Context, pgxpool.ShouldPingParams) bool { return false }
	pool, err := pgxpool.NewWithConfig(ctx, cfg)
	if err != nil {
		return instance{}, err
	}
	db := stdlib.OpenDBFromPool(pool)
	awaitDatabase(ctx, db)
	transact, err := m.connectPgx(ctx, lockServers, pool)
	return instance{db: db, sell: m.pgxSeller(transact)}, err
}

// pgxSeller is seller for pgx.
func (m saleMethod) pgxSeller(transact pgxTransact) sellFunc {
	read := m.readStock()
	return func(ctx context.Context, sku string, order hotkey.Order) error {
		return transact(ctx, sku, func(ctx context.Context, tx pgx.Tx) error {
			var units int
			if err := tx.QueryRow(ctx, read, sku).Scan(&units); err != nil {
				return err
			}
			if _, err := tx.Exec(ctx, insertOrder, sku, order.ID, order.Quantity); err != nil {
				return err
			}
			_, err := tx.Exec(ctx, updateStock, units-order.Quantity, sku)
			return err
		})
	}
}
