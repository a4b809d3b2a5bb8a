package goose

import (
	"context"
	"database/sql"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pressly/goose/v3"
	_ "modernc.org/sqlite"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/examples/recipes/internal/recipetest"
)

const expiry = 2 * time.Minute

// newProviders returns a provider for each process. They share a database and one migration. It
// runs outside a transaction, so that SQLite's own lock does not order the processes.
func newProviders(t *testing.T, c *distlocktest.Cluster, migrate func(context.Context, *sql.DB) error) (all []*goose.Provider) {
	file := filepath.Join(t.TempDir(), "db")
	for i := range 3 {
		db, err := sql.Open("sqlite", file+"?_pragma=busy_timeout(10000)")
		recipetest.Must(t, err)
		t.Cleanup(func() { db.Close() })
		provider, err := newProvider(c.Member(i), db, migrate)
		recipetest.Must(t, err)
		all = append(all, provider)
	}
	return all
}

func newProvider(cluster *distlock.Cluster, db *sql.DB, migrate func(context.Context, *sql.DB) error) (*goose.Provider, error) {
	return goose.NewProvider(goose.DialectSQLite3, db, nil,
		goose.WithLocker(NewLocker(cluster, expiry)),
		goose.WithGoMigrations(goose.NewGoMigration(1, &goose.GoFunc{RunDB: migrate}, nil)))
}

func TestMigrationRunsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var runs atomic.Int32
		providers := newProviders(t, distlocktest.New(t, 3), func(ctx context.Context, db *sql.DB) error {
			runs.Add(1)
			time.Sleep(10 * time.Second)
			_, err := db.ExecContext(ctx, "CREATE TABLE orders (id INTEGER)")
			return err
		})
		recipetest.InEachProcess(t, func(i int) error {
			_, err := providers[i].Up(t.Context())
			return err
		})
		if runs.Load() != 1 {
			t.Errorf("the migration ran %d times, want 1", runs.Load())
		}
	})
}

func TestUpToDateSchemaNeedsNoLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3)
		providers := newProviders(t, c, func(context.Context, *sql.DB) error { return nil })
		_, err := providers[1].Up(t.Context())
		recipetest.Must(t, err)
		c.Cut(0)
		soon, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = providers[0].Up(soon)
		recipetest.Must(t, err)
	})
}

func TestCancelledMigrationFreesTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		_, err := newProviders(t, c, func(ctx context.Context, _ *sql.DB) error {
			cancel()
			return ctx.Err()
		})[0].Up(ctx)
		recipetest.WantErr(t, err, context.Canceled)

		soon, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		next := NewLocker(c.Member(1), expiry)
		recipetest.Must(t, next.Lock(soon, nil))
		recipetest.Must(t, next.Unlock(ctx, nil))
	})
}

func TestMigrationThatLosesItsLockKeepsOthersOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3)
		_, err := newProviders(t, c, func(ctx context.Context, _ *sql.DB) error {
			c.Cut(0)
			time.Sleep(30 * time.Second)
			_, err := c.Member(1).TryLock(ctx, "goose")
			recipetest.WantErr(t, err, distlock.ErrHeld)
			return nil
		})[0].Up(t.Context())
		recipetest.WantErr(t, err, distlock.ErrNotHeld)
	})
}

func TestUnlockAfterPartitionFreesTheKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3)
		locker := NewLocker(c.Member(0), expiry)
		recipetest.Must(t, locker.Lock(t.Context(), nil))
		c.Cut(0)
		time.Sleep(20 * time.Second)
		c.Heal()
		recipetest.WantErr(t, locker.Unlock(t.Context(), nil), distlock.ErrNotHeld)

		_, err := c.Member(1).Lock(t.Context(), "goose", distlock.Wait(expiry/4))
		recipetest.Must(t, err)
	})
}
