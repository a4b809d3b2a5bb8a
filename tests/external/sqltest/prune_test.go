package sqltest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock"
)

func prune(t *testing.T, db *sql.DB, g distlock.SQLGuard, olderThan time.Duration, want int64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if n, err := g.Prune(ctx, db, olderThan); n != want || err != nil {
		t.Fatalf("Prune(%s) removed %d rows, %v; want %d", olderThan, n, err, want)
	}
}

func TestPruneKeepsAFloor(t *testing.T) {
	each(t, func(t *testing.T, d database) {
		db := d.open(t)
		g := d.guard(t, db)
		admit := func(fence distlock.Fence, keys ...string) error {
			return admitted(db, g, sql.LevelDefault, fence, keys...)
		}
		prune(t, db, g, 0, 0)
		for batch := range 20 {
			var keys []string
			for i := range 60 {
				keys = append(keys, fmt.Sprint("order ", 60*batch+i))
			}
			wants(t, "orders", admit(distlock.Fence(81+batch), keys...), nil)
		}
		wants(t, "a long job", admit(5, "job"), nil)
		exec(t, db, "UPDATE "+g.Table+" SET admitted_at = admitted_at - 3600000") // an hour passes
		wants(t, "the job goes on", admit(5, "job"), nil)
		prune(t, db, g, 61*time.Minute, 0)
		prune(t, db, g, 59*time.Minute, 1200)
		if rows := number(t, db, "SELECT COUNT(*) FROM "+g.Table); rows != 2 {
			t.Errorf("%d rows are left, want the job and the floor", rows)
		}
		wants(t, "a key with a row ignores the floor", admit(5, "job"), nil)
		wants(t, "a late holder", admit(99, "order 1199"), distlock.ErrStaleFence)
		wants(t, "a late holder of two keys", admit(99, "job", "order 1199"), distlock.ErrStaleFence)
		prune(t, db, g, 0, 1) // the job's smaller fence must not lower the floor
		tx := begin(t, db, sql.LevelDefault)
		for range 2 {
			wants(t, "a late holder that ignores the error", g.Admit(t.Context(), tx, "order 1199", 99), distlock.ErrStaleFence)
		}
		wants(t, "the last holder", g.Admit(t.Context(), tx, "order 1199", 100), nil)
		wants(t, "Rollback", tx.Rollback(), nil)
		_, err := g.Prune(t.Context(), db, -time.Second)
		wants(t, "a negative age", err, distlock.ErrInvalid)
	})
}

// A holder takes its snapshot and is paused. A newer holder writes, and Prune removes that row.
func TestOldSnapshotsDoNotHideTheFloor(t *testing.T) {
	each(t, func(t *testing.T, d database) {
		if d.name == "sqlite, immediate" { // the paused holder would block all writers
			return
		}
		db := d.open(t)
		stock := stockOf(t, d, db)
		for _, level := range d.levels {
			for _, migrated := range []bool{false, true} {
				g := d.guard(t, db)
				if migrated { // TableSQL inserts no floor
					exec(t, db, "DELETE FROM "+g.Table)
				}
				late := begin(t, db, level)
				number(t, late, "SELECT COUNT(*) FROM "+stock)
				wants(t, "the newer holder", admitted(db, g, level, 34, "k"), nil)
				prune(t, db, g, 0, 1)
				if err := g.Admit(t.Context(), late, "k", 33); !errors.Is(err, distlock.ErrStaleFence) && retryReason(err) == "" {
					t.Errorf("%v, migrated %t: the late holder got %v, want ErrStaleFence or a retryable error", level, migrated, err)
				}
				late.Rollback()
			}
		}
	})
}

func TestPruneBesideWritersAdmitsNoLateFence(t *testing.T) {
	each(t, func(t *testing.T, d database) {
		db := d.open(t)
		g := d.guard(t, db)
		pruneBesideWriters(t, db, g, func(fence int) error {
			return admitted(db, g, d.levels[fence%len(d.levels)], distlock.Fence(fence), "k")
		})
	})
}

// pruneBesideWriters admits rising fences of one key with attempt, while two callers prune.
func pruneBesideWriters(t *testing.T, db *sql.DB, g distlock.SQLGuard, attempt func(fence int) error) {
	ctx, stop := context.WithCancel(t.Context())
	var pruners sync.WaitGroup
	defer pruners.Wait()
	defer stop()
	for range 2 {
		pruners.Go(func() { // ends with stop
			for ctx.Err() == nil {
				_, err := g.Prune(t.Context(), db, 0)
				wants(t, "Prune", err, nil)
			}
		})
	}
	admit := func(fence int) error {
		for {
			if err := attempt(fence); retryReason(err) == "" {
				return err
			}
		}
	}
	for fence := 2; fence < 100 && !t.Failed(); fence++ {
		wants(t, "the holder", admit(fence), nil)
		wants(t, "the holder before", admit(fence-1), distlock.ErrStaleFence)
	}
}

// In this mode the server refuses an UPDATE or DELETE whose plan does not use a key.
func TestSafeUpdates(t *testing.T) {
	c := cluster(t)
	only(t, distlock.MySQL, func(t *testing.T, d database) {
		db, l := d.openBy(t, d.dsn(t, "")), lockOf(t, c, d.name)
		db.SetMaxOpenConns(1)
		exec(t, db, "SET sql_safe_updates = 1")
		for _, rows := range []int{1, 2, 3, 10, 51, 64} { // the plan depends on the size of the table
			g, keys := d.twoColumns(t, db), make([]string, rows)
			for i := range keys {
				keys[i] = fmt.Sprint("order ", i)
				wants(t, "an old process", oldAdmitted(db, g, sql.LevelDefault, 5, keys[i]), nil)
			}
			wants(t, "CreateTable", g.CreateTable(t.Context(), db), nil)
			prune(t, db, g, 0, int64(rows))
			wants(t, "a holder", admitted(db, g, sql.LevelDefault, 7, keys...), nil)
			wants(t, "a late holder", admitted(db, g, sql.LevelDefault, 6, keys...), distlock.ErrStaleFence)
			prune(t, db, g, 0, int64(rows))
			wants(t, "a holder below the floor", admitted(db, g, sql.LevelDefault, 6, keys...), distlock.ErrStaleFence)
			wants(t, "Tx", g.Tx(t.Context(), db, l, nothing), nil)
		}
		if number(t, db, "SELECT @@sql_safe_updates AND @@lock_wait_timeout = @@GLOBAL.lock_wait_timeout") != 1 {
			t.Error("the settings of the connection have changed")
		}
	})
}

func TestPruneDoesNotWaitForARowInUse(t *testing.T) {
	each(t, func(t *testing.T, d database) {
		if d.dialect == distlock.SQLite { // it has one writer
			return
		}
		db := d.open(t)
		g := d.guard(t, db)
		wants(t, "three keys", admitted(db, g, sql.LevelDefault, 1, "a", "b", "c"), nil)
		wants(t, "a running holder", g.Admit(t.Context(), begin(t, db, sql.LevelDefault), "b", 2), nil)
		prune(t, db, g, 0, 2)
	})
}

// Without autocommit, both calls would keep the floor locked in an idle connection.
func TestPruneAndCreateTableNeedAutocommit(t *testing.T) {
	only(t, distlock.MySQL, func(t *testing.T, d database) {
		g, db := d.guard(t, d.open(t)), d.openBy(t, d.dsn(t, ""))
		db.SetMaxOpenConns(1)
		exec(t, db, "SET autocommit = 0")
		wants(t, "CreateTable", g.CreateTable(t.Context(), db), distlock.ErrInvalid)
		_, err := g.Prune(t.Context(), db, 0)
		wants(t, "Prune", err, distlock.ErrInvalid)
	})
}

// BenchmarkPrune removes a million keys.
func BenchmarkPrune(b *testing.B) {
	for _, d := range databases {
		if !d.whole {
			continue
		}
		b.Run(d.name, func(b *testing.B) {
			db := d.open(b)
			g := d.guard(b, db)
			key := map[distlock.Dialect]string{
				distlock.Postgres: "int8send(%s)", distlock.MySQL: "%s", distlock.SQLite: "CAST(%s AS BLOB)",
			}[d.dialect]
			for b.Loop() {
				b.StopTimer()
				exec(b, db, "INSERT INTO "+g.Table+" ("+d.key()+", fence, admitted_at) "+
					"WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 1000) "+
					"SELECT "+fmt.Sprintf(key, "1000 * a.n + b.n")+", a.n, 1 FROM s a, s b")
				b.StartTimer()
				if n, err := g.Prune(b.Context(), db, 0); n != 1_000_000 || err != nil {
					b.Fatalf("Prune() = %d, %v, want 1, nil", n, err)
				}
			}
		})
	}
}
