package sqltest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

// cluster returns a cluster of one process.
func cluster(t *testing.T) *distlock.Cluster {
	t.Helper()
	c, err := distlock.Join(distlock.Config{Bind: "127.0.0.1:0", Expect: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func lockOf(t *testing.T, c *distlock.Cluster, keys ...string) *distlock.Lock {
	t.Helper()
	l, err := c.LockAll(t.Context(), keys)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// stockOf makes a table with two rows, a and b.
func stockOf(t *testing.T, d database, db *sql.DB) (table string) {
	t.Helper()
	table = d.unique(t, db, "stock")
	kind := map[distlock.Dialect]string{distlock.MySQL: " ENGINE=InnoDB"}[d.dialect]
	exec(t, db, "CREATE TABLE "+table+" (sku VARCHAR(9) PRIMARY KEY, n BIGINT NOT NULL)"+kind)
	exec(t, db, "INSERT INTO "+table+" VALUES ('a', 0), ('b', 0)")
	return table
}

// Each holder reads a counter and increments it. No update is lost, and a lost lock writes nothing.
func TestTx(t *testing.T) {
	c := cluster(t)
	each(t, func(t *testing.T, d database) {
		db := d.open(t)
		g, stock := d.guard(t, db), stockOf(t, d, db)
		count := func(l *distlock.Lock) error {
			return g.Tx(t.Context(), db, l, func(tx *sql.Tx) error {
				var n int
				if err := tx.QueryRow("SELECT n FROM " + stock + " WHERE sku = 'a'").Scan(&n); err != nil {
					return err
				}
				_, err := tx.Exec(d.args("UPDATE "+stock+" SET n = ? WHERE sku = 'a'"), n+1)
				return err
			})
		}
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() { // ends with its ten locks
				for range 10 {
					l, err := c.Lock(t.Context(), "a")
					if err == nil {
						err = errors.Join(count(l), l.Unlock(t.Context()))
					}
					wants(t, "a lock's transaction", err, nil)
				}
			})
		}
		all.Wait()

		late := lockOf(t, c, "a", "b")
		if err := c.ForceUnlock(t.Context(), "b"); err != nil { // simulates a pause of late's holder
			t.Fatal(err)
		}
		next := lockOf(t, c, "b")
		wants(t, "the next holder", g.Tx(t.Context(), db, next, func(*sql.Tx) error { return nil }), nil)
		wants(t, "a late write", count(late), distlock.ErrStaleFence)
		wants(t, "the next holder again", g.Tx(t.Context(), db, next, func(tx *sql.Tx) error {
			exec(t, tx, "UPDATE "+stock+" SET n = 1000 WHERE sku = 'a'")
			return errOwn
		}), errOwn)
		wants(t, "Unlock", next.Unlock(t.Context()), nil)
		var n int
		if err := db.QueryRow("SELECT n FROM " + stock + " WHERE sku = 'a'").Scan(&n); err != nil || n != 80 {
			t.Errorf("%d writes are counted, %v; want 80", n, err)
		}
	})
}

var errOwn = errors.New("the program's own error")

// checkTxRetries has two transactions under different locks write the same rows in opposite order.
// The database aborts one of them, and Tx must retry it.
func checkTxRetries(t *testing.T, d database) {
	c := cluster(t)
	db := d.open(t)
	g, stock := d.guard(t, db), stockOf(t, d, db)
	if d.dialect == distlock.SQLite {
		// It gives up after a millisecond.
		db = d.openBy(t, strings.Replace(d.dsn(t, "1"), "test.db", "busy.db", 1))
		g, stock = d.guard(t, db), stockOf(t, d, db)
	}
	var runs atomic.Int32
	var both, all sync.WaitGroup
	both.Add(2)
	for _, skus := range [][]string{{"a", "b"}, {"b", "a"}} {
		l := lockOf(t, c, "order "+skus[0])
		all.Go(func() { // ends with its transaction
			first := true
			err := g.Tx(t.Context(), db, l, func(tx *sql.Tx) error {
				runs.Add(1)
				for i, sku := range skus {
					if _, err := tx.Exec("UPDATE " + stock + " SET n = n + 1 WHERE sku = '" + sku + "'"); err != nil {
						return err
					}
					if i == 0 && first && d.dialect != distlock.SQLite {
						first = false
						both.Done()
						both.Wait() // each has one row now
					}
				}
				if d.dialect == distlock.SQLite {
					time.Sleep(20 * time.Millisecond) // the other transaction finds the database busy meanwhile
				}
				return nil
			})
			wants(t, "a transaction", errors.Join(err, l.Unlock(t.Context())), nil)
		})
	}
	all.Wait()
	var n int
	if err := db.QueryRow("SELECT SUM(n) FROM " + stock).Scan(&n); err != nil || n != 4 {
		t.Errorf("the rows have %d, %v; want 4", n, err)
	}
	if d.dialect != distlock.SQLite && runs.Load() < 3 {
		t.Errorf("the functions ran %d times: no transaction was tried again", runs.Load())
	}
}

// In MariaDB the waiters for a new key deadlock when its first transaction rolls back.
func TestTxSurvivesTheRollbackOfANewKey(t *testing.T) {
	c := cluster(t)
	each(t, func(t *testing.T, d database) {
		db := d.open(t)
		g := d.guard(t, db)
		for round := range 10 {
			l := lockOf(t, c, fmt.Sprint(d.name, round))
			var all sync.WaitGroup
			wants(t, "the first", g.Tx(t.Context(), db, l, func(*sql.Tx) error {
				for range 4 {
					all.Go(func() { wants(t, "a waiter", g.Tx(t.Context(), db, l, nothing), nil) })
				}
				time.Sleep(15 * time.Millisecond) // makes the deadlock likely; the test passes without it
				return errOwn
			}), errOwn)
			all.Wait()
		}
	})
}

// ending is a context that has ended, but has not told its children yet.
type ending struct {
	context.Context
	err error
}

func (c *ending) Err() error { return c.err }

func TestTxDoesNotCommitAfterItsContextEnds(t *testing.T) {
	c := cluster(t)
	each(t, func(t *testing.T, d database) {
		db, ctx := d.open(t), &ending{Context: context.Background()}
		wants(t, "Tx", d.guard(t, db).Tx(ctx, db, lockOf(t, c, d.name), func(*sql.Tx) error {
			ctx.err = context.Canceled
			return nil
		}), context.Canceled)
	})
}

func nothing(*sql.Tx) error { return nil }

// only runs test for the databases of one dialect.
func only(t *testing.T, dialect distlock.Dialect, test func(t *testing.T, d database)) {
	for _, d := range databases {
		if d.dialect == dialect {
			t.Run(d.name, func(t *testing.T) { test(t, d) })
		}
	}
}

// number returns the result of a query for one integer.
func number(t *testing.T, db distlock.SQLTx, query string) (n int64) {
	t.Helper()
	if err := db.QueryRowContext(t.Context(), query).Scan(&n); err != nil {
		t.Fatalf("%s: got %v, want nil", query, err)
	}
	return n
}

// The server commits at TRUNCATE. It rolls back after a deadlock, in Galera even without an error.
func TestTxCommitsNothingAfterAnEarlyEnd(t *testing.T) {
	c := cluster(t)
	only(t, distlock.MySQL, func(t *testing.T, d database) {
		db := d.open(t)
		g, stock, l := d.guard(t, db), stockOf(t, d, db), lockOf(t, c, d.name)
		for _, end := range []string{"TRUNCATE TABLE " + stockOf(t, d, db), "ROLLBACK"} {
			err := g.Tx(t.Context(), db, l, func(tx *sql.Tx) error {
				exec(t, tx, end)
				exec(t, tx, "UPDATE "+stock+" SET n = 1")
				return nil
			})
			if n := number(t, db, "SELECT SUM(n) FROM "+stock); n != 0 || !strings.Contains(fmt.Sprint(err), "ended early") {
				t.Errorf("%s: got %d rows written and %v, want 0 and an \"ended early\" error", end, n, err)
			}
		}
	})
}

// The table comes from a migration. Its first transaction must not block that of another key.
func TestTxInsideDoOnAMigratedTable(t *testing.T) {
	c := cluster(t)
	each(t, func(t *testing.T, d database) {
		if d.dialect == distlock.SQLite { // it has one writer
			return
		}
		db := d.open(t)
		g := d.guard(t, db)
		exec(t, db, "DELETE FROM "+g.Table)
		wants(t, "CreateTable", g.CreateTable(t.Context(), db), nil)
		wants(t, "Do", c.Do(t.Context(), "outer", func(ctx context.Context, _ distlock.Fence) error {
			return g.Tx(ctx, db, distlock.LockFrom(ctx), func(*sql.Tx) error {
				return admitted(db, g, sql.LevelRepeatableRead, 1, "inner")
			})
		}), nil)
	})
}

// A cancelled transaction writes nothing, and its connection gets its settings back.
func TestTxCleansUp(t *testing.T) {
	c := cluster(t)
	only(t, distlock.MySQL, func(t *testing.T, d database) {
		db := d.openBy(t, d.dsn(t, ""))
		db.SetMaxOpenConns(1)
		g, stock, l := d.guard(t, db), stockOf(t, d, db), lockOf(t, c, d.name)
		const settings = "SELECT CONCAT(@@autocommit + 0, @@wait_timeout, /*M! @@idle_transaction_timeout, @@idle_write_transaction_timeout, */ @@net_write_timeout, @@net_read_timeout)"
		before := number(t, db, settings)
		for range 100 {
			ctx, cancel := context.WithCancel(t.Context())
			wants(t, "Tx", g.Tx(ctx, db, l, func(tx *sql.Tx) error {
				exec(t, tx, "UPDATE "+stock+" SET n = 1")
				cancel()
				return nil
			}), context.Canceled)
			cancel()
		}
		wants(t, "Tx", g.Tx(t.Context(), db, l, nothing), nil)
		if sum, after := number(t, db, "SELECT SUM(n) FROM "+stock), number(t, db, settings); sum != 0 || after != before {
			t.Errorf("got %d rows written and settings %d, want 0 and %d", sum, after, before)
		}
	})
}

func TestSearchPathsShareATableWithASchema(t *testing.T) {
	only(t, distlock.Postgres, func(t *testing.T, d database) {
		g, tx := distlock.SQLGuard{Dialect: d.dialect, Table: "public.shared_fences"}, begin(t, d.open(t), sql.LevelDefault)
		for i, want := range []error{nil, distlock.ErrStaleFence} {
			exec(t, tx, fmt.Sprint("CREATE SCHEMA service", i))
			exec(t, tx, fmt.Sprint("SET LOCAL search_path = service", i))
			wants(t, "CreateTable", g.CreateTable(t.Context(), tx), nil)
			wants(t, "Admit", g.Admit(t.Context(), tx, "k", distlock.Fence(34-i)), want)
		}
	})
}
