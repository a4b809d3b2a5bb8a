package lockrecipes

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
)

// newProviders returns a provider for each process. They share a database and one migration. It
// runs outside a transaction, so that SQLite's own lock does not order the processes.
func newProviders(t *testing.T, c *distlocktest.Cluster, migrate func(context.Context, *sql.DB) error) (all []*goose.Provider) {
	file := filepath.Join(t.TempDir(), "db")
	for i := range 3 {
		db, err := sql.Open("sqlite", file+"?_pragma=busy_timeout(10000)")
		wantErr(t, err, nil)
		t.Cleanup(func() { db.Close() })
		provider, err := newProvider(c.Member(i), db, migrate)
		wantErr(t, err, nil)
		all = append(all, provider)
	}
	return all
}

func newProvider(cluster *distlock.Cluster, db *sql.DB, migrate func(context.Context, *sql.DB) error) (*goose.Provider, error) {
	return goose.NewProvider(goose.DialectSQLite3, db, nil,
		goose.WithLocker(&migrationLocker{cluster: cluster}),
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
		inEachProcess(t, func(i int) error {
			_, err := providers[i].Up(t.Context())
			return err
		})
		if runs.Load() != 1 {
			t.Errorf("the migration ran %d times", runs.Load())
		}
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
		wantErr(t, err, context.Canceled)

		soon, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		next := &migrationLocker{cluster: c.Member(1)}
		wantErr(t, next.Lock(soon, nil), nil)
		wantErr(t, next.Unlock(ctx, nil), nil)
	})
}

func TestMigrationThatLosesItsLockKeepsOthersOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3)
		_, err := newProviders(t, c, func(ctx context.Context, _ *sql.DB) error {
			c.Cut(0)
			time.Sleep(30 * time.Second)
			_, err := c.Member(1).TryLock(ctx, "goose")
			wantErr(t, err, distlock.ErrHeld)
			return nil
		})[0].Up(t.Context())
		wantErr(t, err, distlock.ErrNotHeld)
	})
}
