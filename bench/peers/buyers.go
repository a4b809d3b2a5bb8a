//go:build linux

package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/examples/recipes/hotkey"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"golang.org/x/sync/errgroup"
)

const (
	instanceCount = 4
	poolSize      = 8
	initialUnits  = 1_000_000_000 // per SKU, so that nothing sells out
	queryInterval = 50 * time.Millisecond
)

// saleRequest asks the load process to measure one rush.
type saleRequest struct {
	Rush             rush
	WarmUp, Measured time.Duration
	LeastOrders      int // extends the measurement until the buyers have placed this many
}

type saleResult struct {
	Sales     float64   // per second
	Latencies []float64 // of each order, in ms
	Unrelated float64   // median latency of a query that needs no lock, in ms
	cpu       float64   // ms of CPU time per second for all processes; the parent fills it in
}

// shop is the load process of the sale part.
type shop struct {
	instances         [instanceCount]instance
	lastID, confirmed atomic.Int64
}

// instance stands for one process of an application. Instances share no connections or queues.
type instance struct {
	db   *sql.DB
	sell sellFunc
}

// serveBuyers takes the name of a saleMethod, the lock servers' addresses and the database's.
func serveBuyers(args []string) error {
	ctx := context.Background()
	name, lockServers, database := args[0], args[1:len(args)-1], args[len(args)-1]
	index := slices.IndexFunc(saleMethods, func(m saleMethod) bool { return m.name == name })
	if index < 0 {
		return fmt.Errorf("unknown sale method %q", name)
	}
	method := saleMethods[index]
	open := method.openInstance
	if method.connectPgx != nil {
		open = method.openPgxInstance
	}
	var s shop
	for i := range s.instances {
		var err error
		if s.instances[i], err = open(ctx, lockServers, database); err != nil {
			return err
		}
	}
	if err := createTables(ctx, s.instances[0].db); err != nil {
		return err
	}
	if err := s.sellEachSKU(ctx); err != nil {
		return err
	}
	return answer(func(r saleRequest) (saleResult, error) { return s.measure(ctx, r) })
}

// openInstance connects to the database and to the lock servers.
func (m saleMethod) openInstance(ctx context.Context, lockServers []string, database string) (instance, error) {
	db, err := openPool(ctx, database)
	if err != nil {
		return instance{}, err
	}
	transact, err := m.connect(ctx, lockServers, db)
	return instance{db: db, sell: m.seller(transact)}, err
}

// openPool waits for the database. The pool does not spend a round trip on checking a connection.
func openPool(ctx context.Context, addr string) (*sql.DB, error) {
	cfg, err := pgx.ParseConfig(postgresDSN(addr))
	if err != nil {
		return nil, err
	}
	db := stdlib.OpenDB(*cfg, stdlib.OptionShouldPing(func(context.Context, stdlib.ShouldPingParams) bool { return false }))
	db.SetMaxOpenConns(poolSize)
	db.SetMaxIdleConns(poolSize)
	awaitDatabase(ctx, db)
	return db, nil
}

func awaitDatabase(ctx context.Context, db *sql.DB) {
	for db.PingContext(ctx) != nil {
		pause(ctx, 20*time.Millisecond)
	}
}

func createTables(ctx context.Context, db *sql.DB) error {
	if _, err := db.ExecContext(ctx, hotkey.Schema); err != nil {
		return err
	}
	if _, err := db.ExecContext(ctx, "INSERT INTO stock SELECT 'sku-' || n, $1 FROM generate_series(0, $2) n", initialUnits, maxSKUs-1); err != nil {
		return err
	}
	return guard.CreateTable(ctx, db)
}

// sellEachSKU opens the connections, prepares their statements and creates the guard's rows.
func (s *shop) sellEachSKU(ctx context.Context) error {
	var buyers errgroup.Group
	buyers.SetLimit(2 * instanceCount * poolSize)
	for sku := range maxSKUs {
		buyers.Go(func() error { return s.buy(ctx, s.instances[sku%instanceCount], sku) })
	}
	return buyers.Wait()
}

// buy orders one unit. It retries while the key is busy, because the peers wait without a limit.
func (s *shop) buy(ctx context.Context, at instance, sku int) error {
	order := hotkey.Order{ID: s.lastID.Add(1), Quantity: 1}
	for {
		err := at.sell(ctx, fmt.Sprint("sku-", sku), order)
		if err == nil {
			s.confirmed.Add(1)
		}
		if !errors.Is(err, distlock.ErrBusy) {
			return err
		}
	}
}

// measure runs one rush. It lasts at least until the last unrelated query has returned.
func (s *shop) measure(ctx context.Context, r saleRequest) (result saleResult, err error) {
	buyers := startCrowd(r.Rush.Buyers, r.LeastOrders, func(buyer int) error {
		return s.buy(ctx, s.instances[buyer%instanceCount], rand.N(r.Rush.SKUs))
	})
	pause(ctx, r.WarmUp)
	began, before := time.Now(), s.confirmed.Load()
	result.Unrelated, err = s.timeUnrelatedQueries(ctx, r.Measured)
	buyers.finishTiming()
	result.Sales = float64(s.confirmed.Load()-before) / time.Since(began).Seconds()
	latencies, buyErr := buyers.stop()
	result.Latencies = latencies
	return result, errors.Join(err, buyErr, s.audit(ctx))
}

// timeUnrelatedQueries starts queries at a fixed rate for d, and returns their median time in ms.
func (s *shop) timeUnrelatedQueries(ctx context.Context, d time.Duration) (float64, error) {
	times := make([]float64, max(1, d/queryInterval))
	var queries errgroup.Group
	for i := range times {
		queries.Go(func() error {
			began := time.Now()
			_, err := s.instances[i%instanceCount].db.ExecContext(ctx, "SELECT 1")
			times[i] = time.Since(began).Seconds() * 1000
			return err
		})
		pause(ctx, queryInterval)
	}
	err := queries.Wait()
	return median(times), err
}

// audit fails if an update was lost, so that a broken lock cannot pass for a fast one.
func (s *shop) audit(ctx context.Context) error {
	var orders, left int64
	err := s.instances[0].db.QueryRowContext(ctx, "SELECT (SELECT COUNT(*) FROM orders), SUM(units) FROM stock").Scan(&orders, &left)
	if err != nil {
		return err
	}
	if sold, want := maxSKUs*initialUnits-left, s.confirmed.Load(); sold != want || orders != want {
		return fmt.Errorf("got %d orders and %d units sold, want %d of each", orders, sold, want)
	}
	return nil
}
