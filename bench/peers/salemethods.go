//go:build linux

package main

import (
	"context"
	"database/sql"
	"errors"
	"net"
	"os"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/examples/recipes/hotkey"
	mutexrecipe "github.com/godistlock/distlock/examples/recipes/mutex"
	"github.com/jackc/pgx/v5/pgxpool"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// saleMethod is one way to keep concurrent sales of a SKU apart.
type saleMethod struct {
	name        string
	lockServers *system
	forUpdate   bool // reading the stock locks its row
	batched     bool // orders go through hotkey.Seller

	// A method has one of these, depending on its driver.
	connect    func(ctx context.Context, lockServers []string, db *sql.DB) (hotkey.Transact, error)
	connectPgx func(ctx context.Context, lockServers []string, pool *pgxpool.Pool) (pgxTransact, error)
}

var saleMethods = newSaleMethods(os.Args[0])

func newSaleMethods(binary string) []saleMethod {
	durable, memory := distlockSystems("distlock", binary)
	none := new(system)
	return []saleMethod{
		{name: "distlock, in memory", lockServers: memory, connect: underDistlock},
		{name: "distlock, durable", lockServers: durable, connect: underDistlock},
		{name: "etcd", lockServers: etcdSystem(binary, ""), connect: underEtcd},
		{name: "distlock, in memory, detached", lockServers: memory, connect: underDetached},
		{name: "redsync", lockServers: singleRedisSystem(binary), connect: underRedsync},
		{name: "FOR UPDATE", lockServers: none, connect: withoutLock, forUpdate: true},
		{name: "advisory lock", lockServers: none, connect: underAdvisoryLock},
		{name: "distlock, in memory, batched", lockServers: memory, connect: underDistlock, batched: true},
		{name: "advisory lock, batched", lockServers: none, connect: underAdvisoryLock, batched: true},
		{name: "distlock, in memory, pgxfence", lockServers: memory, connectPgx: underPgxfence},
		{name: "etcd, pgx", lockServers: etcdSystem(binary, ""), connectPgx: underEtcdWithPgx},
		{name: "FOR UPDATE, pgx", lockServers: none, connectPgx: withoutLockWithPgx, forUpdate: true},
	}
}

type txFunc = func(context.Context, *sql.Tx) error

var guard = distlock.SQLGuard{Dialect: distlock.Postgres}

// joinAsClient joins without a vote, so every request crosses the network, as it does with etcd.
func joinAsClient(ctx context.Context, addrs []string) (*distlock.Cluster, error) {
	bind := net.JoinHostPort(hostIP(clientHost).String(), "0")
	cluster, err := join(ctx, distlock.Config{Bind: bind, NoVote: true, Peers: addrs})
	if err != nil {
		return nil, err
	}
	// Wait out the grace period of a new cluster, which is longer than hotkey.Fenced waits for a lock.
	return cluster, cluster.Do(ctx, newKey(), func(context.Context, distlock.Fence) error { return nil })
}

func underDistlock(ctx context.Context, addrs []string, db *sql.DB) (hotkey.Transact, error) {
	cluster, err := joinAsClient(ctx, addrs)
	return hotkey.Fenced(cluster, guard, db), err
}

// underDetached is underRedsync, ported with the mutex recipe as docs/migrating.md describes. It
// creates a mutex for each order, uses no fencing token, and waits for the release.
func underDetached(ctx context.Context, addrs []string, db *sql.DB) (hotkey.Transact, error) {
	const (
		expiry = 8 * time.Second  // redsync's default
		wait   = 15 * time.Second // the buyer retries after that, and loses its place in the queue
	)
	cluster, err := joinAsClient(ctx, addrs)
	return func(ctx context.Context, sku string, fn txFunc) error {
		var txErr error
		err := withMutex(ctx, mutexrecipe.New(cluster, sku, expiry, wait), func() { txErr = inTx(ctx, db, fn) })
		return errors.Join(err, txErr)
	}, err
}

// underEtcd uses the same guard as underDistlock.
func underEtcd(ctx context.Context, addrs []string, db *sql.DB) (hotkey.Transact, error) {
	do, err := etcdDo(ctx, addrs)
	return func(ctx context.Context, sku string, fn txFunc) error {
		return do(ctx, sku, func(fence distlock.Fence) error {
			return inTx(ctx, db, func(ctx context.Context, tx *sql.Tx) error {
				if err := guard.Admit(ctx, tx, sku, fence); err != nil {
					return err
				}
				return fn(ctx, tx)
			})
		})
	}, err
}

type doFunc func(ctx context.Context, sku string, fn func(distlock.Fence) error) error

// etcdDo returns Cluster.Do for etcd, with the revision as the fencing token. Like hotkey.Fenced,
// it does not wait for the release.
func etcdDo(ctx context.Context, addrs []string) (doFunc, error) {
	sessions, err := etcdSessions(ctx, addrs, maxCallers/instanceCount)
	return func(ctx context.Context, sku string, fn func(distlock.Fence) error) error {
		session := <-sessions
		m := concurrency.NewMutex(session, sku)
		if err := m.Lock(ctx); err != nil {
			return err
		}
		defer unlockInBackground(m, func() { sessions <- session })
		return fn(distlock.Fence(m.Header().Revision))
	}, err
}

func unlockInBackground(m mutex, released func()) {
	go func() {
		if err := m.Unlock(context.Background()); err != nil {
			panic(err) // fails the turn, which reports this process's output
		}
		released()
	}()
}

// underRedsync waits for the release. Otherwise a buyer's next order could find the key still
// locked, and back off for at least 50 ms.
func underRedsync(ctx context.Context, addrs []string, db *sql.DB) (hotkey.Transact, error) {
	withLock, err := redisHandler(ctx, addrs)
	return func(ctx context.Context, sku string, fn txFunc) error {
		var txErr error
		err := withLock(ctx, sku, func() { txErr = inTx(ctx, db, fn) })
		return errors.Join(err, txErr)
	}, err
}

func underAdvisoryLock(_ context.Context, _ []string, db *sql.DB) (hotkey.Transact, error) {
	return func(ctx context.Context, sku string, fn txFunc) error {
		return inTx(ctx, db, func(ctx context.Context, tx *sql.Tx) error {
			if _, err := tx.ExecContext(ctx, "SELECT pg_advisory_xact_lock(hashtextextended($1, 0))", sku); err != nil {
				return err
			}
			return fn(ctx, tx)
		})
	}, nil
}

func withoutLock(_ context.Context, _ []string, db *sql.DB) (hotkey.Transact, error) {
	return func(ctx context.Context, _ string, fn txFunc) error { return inTx(ctx, db, fn) }, nil
}

func inTx(ctx context.Context, db *sql.DB, fn txFunc) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	if err := fn(ctx, tx); err != nil {
		return errors.Join(err, tx.Rollback())
	}
	return tx.Commit()
}

type sellFunc func(ctx context.Context, sku string, order hotkey.Order) error

// An unbatched sale takes three statements, as a batch of the recipe does: readStock and these two.
const (
	insertOrder = "INSERT INTO orders (sku, id, quantity) VALUES ($1, $2, $3)"
	updateStock = "UPDATE stock SET units = $1 WHERE sku = $2"
)

func (m saleMethod) readStock() string {
	const read = "SELECT units FROM stock WHERE sku = $1"
	if m.forUpdate {
		return read + " FOR UPDATE"
	}
	return read
}

// seller returns the function that sells one order.
func (m saleMethod) seller(transact hotkey.Transact) sellFunc {
	if m.batched {
		return hotkey.NewSeller(transact).Sell
	}
	read := m.readStock()
	return func(ctx context.Context, sku string, order hotkey.Order) error {
		return transact(ctx, sku, func(ctx context.Context, tx *sql.Tx) error {
			var units int
			if err := tx.QueryRowContext(ctx, read, sku).Scan(&units); err != nil {
				return err
			}
			if _, err := tx.ExecContext(ctx, insertOrder, sku, order.ID, order.Quantity); err != nil {
				return err
			}
			_, err := tx.ExecContext(ctx, updateStock, units-order.Quantity, sku)
			return err
		})
	}
}
