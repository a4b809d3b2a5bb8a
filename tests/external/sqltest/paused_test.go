package sqltest

import (
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/pgxfence"
	"github.com/jackc/pgx/v5"
)

// counter is a number in a database, which holders raise in guarded transactions.
type counter struct {
	database
	db    *sql.DB
	table string
	tx    func(l *distlock.Lock, fn func(run statement) error) error // the Tx of a guard
}

// statement runs a query, and calls row with the integer in each row of its result.
type statement func(query string, row func(n int64)) error

// rows has the methods that database/sql and pgx share.
type rows interface {
	Next() bool
	Scan(dest ...any) error
	Err() error
}

func readAll(result rows, row func(n int64)) error {
	for result.Next() {
		var n int64
		if err := result.Scan(&n); err != nil {
			return err
		}
		row(n)
	}
	return result.Err()
}

// counters returns a counter for each database with SQLGuard, and one with pgxfence.
func counters(t *testing.T) (all []counter) {
	ctx := t.Context()
	for _, d := range databases {
		if !d.whole {
			continue
		}
		db := d.open(t)
		g := d.guard(t, db)
		all = append(all, counter{d, db, stockOf(t, d, db), func(l *distlock.Lock, fn func(statement) error) error {
			return g.Tx(ctx, db, l, func(tx *sql.Tx) error {
				return fn(func(query string, row func(int64)) error {
					result, err := tx.Query(query)
					if err != nil {
						return err
					}
					defer result.Close()
					return readAll(result, row)
				})
			})
		}})
		if d.dialect != distlock.Postgres {
			continue
		}
		// At this level a holder that waits for another one has to retry.
		native, pool := pgxfence.Guard{Table: g.Table, Options: pgx.TxOptions{IsoLevel: pgx.Serializable}}, d.pgxPool(t)
		d.name = "pgxfence"
		all = append(all, counter{d, db, stockOf(t, d, db), func(l *distlock.Lock, fn func(statement) error) error {
			return native.Tx(ctx, pool, l, func(tx pgx.Tx) error {
				return fn(func(query string, row func(int64)) error {
					result, _ := tx.Query(ctx, query) // Err returns the error
					defer result.Close()
					return readAll(result, row)
				})
			})
		}})
	}
	return all
}

// The moments at which a holder can be paused.
const (
	beforeTx = iota
	beforeRead
	beforeWrite
	beforeCommit
	afterTx
)

// raise reads the counter and writes the next number, which it returns.
func (c counter) raise(l *distlock.Lock, reached func(moment int)) (written int64, err error) {
	reached(beforeTx)
	defer reached(afterTx)
	err = c.tx(l, func(run statement) error {
		reached(beforeRead)
		if err := run("SELECT n FROM "+c.table+" WHERE sku = 'a'", func(n int64) { written = n + 1 }); err != nil {
			return err
		}
		reached(beforeWrite)
		defer reached(beforeCommit)
		return run(fmt.Sprintf("UPDATE %s SET n = %d WHERE sku = 'a'", c.table, written), nil)
	})
	return written, err
}

// twoHolders returns two locks of one key, of which next has the higher token. A paused holder
// hasn't noticed that it lost its lock, so only the table can stop it. To get such a lock, late
// comes from another cluster, which started earlier.
func twoHolders(t *testing.T) func(key string) (late, next *distlock.Lock) {
	earlier, later := cluster(t), cluster(t)
	return func(key string) (late, next *distlock.Lock) {
		late, next = lockOf(t, earlier, key), lockOf(t, later, key)
		if late.Fence() >= next.Fence() { // in a long test, the earlier tokens catch up with the clock
			later = cluster(t)
			next = lockOf(t, later, key)
		}
		if late.Fence() >= next.Fence() {
			t.Fatalf("got the tokens %d and %d, want increasing ones", late.Fence(), next.Fence())
		}
		return late, next
	}
}

// A paused holder either commits before the next holder reads, or is rejected. A pause inside a
// transaction is short here, because it blocks the next holder. The test below has long pauses.
func TestPausedHoldersLoseNoUpdate(t *testing.T) {
	const seed, rounds = 1, 1000
	holdersOf := twoHolders(t)
	for _, c := range counters(t) {
		rng, count := rand.New(rand.NewPCG(seed, 0)), int64(0)
		for round := range rounds {
			late, next := holdersOf(fmt.Sprint(c.name, round))
			if rng.IntN(2) == 0 { // the key already has a row
				wants(t, "an earlier Tx", c.tx(late, func(statement) error { return nil }), nil)
			}
			pauseAt := rng.IntN(afterTx + 1)
			var second int64
			var errSecond error
			var overtaking sync.WaitGroup
			pause := sync.OnceFunc(func() {
				overtaking.Go(func() { second, errSecond = c.raise(next, func(int) {}) })
				if pauseAt == beforeTx {
					overtaking.Wait()
				}
				time.Sleep(time.Duration(rng.IntN(1000)) * time.Microsecond)
			})
			first, errFirst := c.raise(late, func(moment int) {
				if moment == pauseAt {
					pause()
				}
			})
			overtaking.Wait()
			ok := errors.Is(errFirst, distlock.ErrStaleFence)
			if pauseAt != beforeTx {
				count++
				ok = errFirst == nil && first == count
			}
			if count++; !ok || errSecond != nil || second != count {
				t.Fatalf("%s, round %d, pause at %d: the late holder wrote %d, %v; the next wrote %d, %v, want %d",
					c.name, round, pauseAt, first, errFirst, second, errSecond, count)
			}
			wants(t, "Unlock", errors.Join(late.Unlock(t.Context()), next.Unlock(t.Context())), nil)
		}
	}
}

// The database ends the transaction of a holder that stays paused, idle or within a large result.
func TestPausedHoldersBlockForTenSeconds(t *testing.T) {
	holdersOf := twoHolders(t)
	var all sync.WaitGroup
	defer all.Wait()
	for _, size := range []int{1, 3_000_000} {
		for _, c := range counters(t) {
			query, hasLimit := map[distlock.Dialect]string{
				distlock.Postgres: "SELECT generate_series(1, %d)",
				distlock.MySQL: "WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 200) " +
					"SELECT 1000000 + a.n FROM s a, s b, s c LIMIT %d",
			}[c.dialect]
			if hasLimit {
				late, next := holdersOf(fmt.Sprintf("%s with %d rows", c.name, size))
				all.Go(func() { c.outwait(t, late, next, fmt.Sprintf(query, size)) })
			}
		}
	}
}

// outwait pauses the holder of late at the first row of query, until the holder of next is done.
func (c counter) outwait(t *testing.T, late, next *distlock.Lock, query string) {
	var overtaking sync.WaitGroup
	pause := sync.OnceFunc(func() {
		done := make(chan struct{})
		overtaking.Go(func() { // ends with the late transaction at the latest
			defer close(done)
			_, err := c.raise(next, func(int) {})
			wants(t, next.Key(), err, nil)
		})
		select {
		case <-done:
		case <-time.After(15 * time.Second):
			t.Errorf("%s: the next holder still waits", next.Key())
		}
	})
	err := c.tx(late, func(run statement) error {
		return errors.Join(run("UPDATE "+c.table+" SET n = 100", nil), run(query, func(int64) { pause() }))
	})
	overtaking.Wait()
	if n := number(t, c.db, "SELECT SUM(n) FROM "+c.table); !strings.Contains(fmt.Sprint(err), "idle for 10s") || n != 1 {
		t.Errorf("%s: got %v and sum %d, want an idle timeout and sum 1", late.Key(), err, n)
	}
}

func TestTxRollsBackAfterAPanic(t *testing.T) {
	locks := cluster(t)
	for _, c := range counters(t) {
		l := lockOf(t, locks, c.name)
		func() {
			defer func() { _ = recover() }()
			err := c.tx(l, func(run statement) error {
				wants(t, c.name, run("UPDATE "+c.table+" SET n = 100", nil), nil)
				panic("a bug")
			})
			t.Errorf("%s: Tx hides the panic and returns %v", c.name, err)
		}()
		if n, err := c.raise(l, func(int) {}); n != 1 || err != nil || c.db.Stats().InUse != 0 {
			t.Errorf("%s: next Tx = %d, %v with %d connections in use, want 1, nil with 0", c.name, n, err, c.db.Stats().InUse)
		}
	}
}

// The lock ends before the transaction or inside it, and no successor stores a token.
func TestTxWritesNothingUnderALockThatHasEnded(t *testing.T) {
	locks := cluster(t)
	for _, c := range counters(t) {
		for _, endAt := range []int{beforeTx, beforeRead, beforeCommit} {
			l := lockOf(t, locks, c.name)
			_, err := c.raise(l, func(moment int) {
				if endAt == beforeTx && moment == beforeRead {
					t.Errorf("%s: Tx called its function under a lock that had ended", c.name)
				}
				if moment == endAt {
					wants(t, "Revoke", locks.Revoke(t.Context(), l.Key(), l.Fence()), nil)
				}
			})
			what := fmt.Sprintf("%s, revoked at %d", c.name, endAt)
			wants(t, what, err, distlock.ErrStaleFence)
			wants(t, what, err, distlock.ErrForced)
		}
		if n := number(t, c.db, "SELECT SUM(n) FROM "+c.table); n != 0 {
			t.Errorf("%s: got %d writes, want 0", c.name, n)
		}
	}
}
