package hotkey

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

// hookedLocker runs its around hook instead of each critical section.
type hookedLocker struct {
	distlock.Locker
	around func(section func() error) error
}

func (l hookedLocker) Do(ctx context.Context, key string, fn func(context.Context, distlock.Fence) error, opts ...distlock.LockOption) error {
	return l.Locker.Do(ctx, key, func(ctx context.Context, fence distlock.Fence) error {
		return l.around(func() error { return fn(ctx, fence) })
	}, opts...)
}

func (s *store) sellOne(locks distlock.Locker, id int64) error {
	seller := NewSeller(Fenced(locks, s.guard, s.db))
	defer seller.Close()
	return seller.Sell(s.t.Context(), sku, Order{ID: id, Quantity: 1})
}

func TestSaleStandsIfTheLockIsLostAfterTheCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, locks := newSQLiteStore(t, 1), distlocktest.NewLocker(t)
		losing := hookedLocker{locks, func(section func() error) error {
			defer locks.Lose()
			return section()
		}}
		wantResult(t, s.sellOne(losing, 1), nil)
		s.wantSold(1)
	})
}

func TestHolderPausedBeforeItsTransactionIsFencedOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, locks := newSQLiteStore(t, 2), distlocktest.NewLocker(t)
		pausing := hookedLocker{locks, func(section func() error) error {
			locks.Pause()
			defer locks.Resume()
			time.Sleep(time.Minute)
			wantResult(t, s.sellOne(locks.Other(), 2), nil)
			return section()
		}}
		wantResult(t, s.sellOne(pausing, 1), distlock.ErrStaleFence)
		s.wantSold(1)
	})
}

// beforeInsert is a pgx tracer that runs between a batch's read and its writes.
type beforeInsert func()

func (f beforeInsert) TraceQueryStart(ctx context.Context, _ *pgx.Conn, query pgx.TraceQueryStartData) context.Context {
	if strings.HasPrefix(query.SQL, "INSERT INTO orders") {
		f()
	}
	return ctx
}

func (beforeInsert) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

func newPostgresStore(t *testing.T, units int, hook beforeInsert) *store {
	dsn := os.Getenv("DISTLOCK_TEST_POSTGRES")
	if dsn == "" {
		t.Skip("DISTLOCK_TEST_POSTGRES is not set; see .ci/databases")
	}
	cfg, err := pgx.ParseConfig(dsn)
	must(t, err)
	schema := "hotkey_" + rand.Text()
	cfg.RuntimeParams["search_path"] = schema
	cfg.Tracer = hook
	db := stdlib.OpenDB(*cfg)
	_, err = db.Exec("CREATE SCHEMA " + schema)
	must(t, err)
	s := newStore(t, db, distlock.SQLGuard{Dialect: distlock.Postgres, Table: schema + ".distlock_fences"}, units)
	t.Cleanup(func() { db.Exec("DROP SCHEMA " + schema + " CASCADE") })
	return s
}

// This test needs PostgreSQL: SQLite has a single writer, so it would pass without the guard.
func TestNeverOversellsThroughAPauseAndALeaderCrash(t *testing.T) {
	const processes, buyers, units = 3, 24, 600
	var (
		cluster                            *distlocktest.Cluster
		holder, batches, lastID, confirmed atomic.Int64
	)
	s := newPostgresStore(t, units, func() {
		switch batches.Add(1) {
		case 3:
			paused := holder.Load()
			cluster.Pause(int(paused))
			for end := time.Now().Add(time.Minute); holder.Load() == paused; time.Sleep(10 * time.Millisecond) {
				if time.Now().After(end) {
					t.Error("got no new holder during the pause, want one")
					break
				}
			}
			time.Sleep(500 * time.Millisecond) // without the guard, the new holder would sell now
			// Let the stale batch write before its process notices that the lock is lost.
			time.AfterFunc(100*time.Millisecond, func() { cluster.Resume(int(paused)) })
		case 15:
			cluster.Kill(cluster.Leader())
		}
	})
	cluster = distlocktest.New(t, processes)
	var sellers []*Seller
	for i := range processes {
		locks := hookedLocker{cluster.Member(i), func(section func() error) error {
			holder.Store(int64(i))
			return section()
		}}
		seller := NewSeller(Fenced(locks, s.guard, s.db))
		defer seller.Close()
		sellers = append(sellers, seller)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var rush sync.WaitGroup
	for buyer := range buyers {
		rush.Go(func() {
			for {
				if err := buy(ctx, sellers, buyer, lastID.Add(1)); err != nil {
					wantResult(t, err, ErrSoldOut)
					return
				}
				confirmed.Add(1)
			}
		})
	}
	rush.Wait()
	if got := confirmed.Load(); got != units {
		t.Errorf("got %d confirmed orders, want %d", got, units)
	}
	s.wantSold(units)
}

// buy retries an order until its outcome is known. It moves on only from a crashed process, because
// otherwise all buyers would end up waiting in the paused one.
func buy(ctx context.Context, sellers []*Seller, process int, id int64) error {
	for {
		err := sellers[process%len(sellers)].Sell(ctx, sku, Order{ID: id, Quantity: 1})
		if err == nil || errors.Is(err, ErrSoldOut) || ctx.Err() != nil {
			return err
		}
		if errors.Is(err, distlock.ErrClosed) {
			process++
		}
	}
}
