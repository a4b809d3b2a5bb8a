package migrations

import (
	"context"
	"database/sql"
	"errors"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	_ "modernc.org/sqlite"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/examples/recipes/internal/recipetest"
)

// schema stands for a database with one migration.
type schema struct{ isMigrated atomic.Bool }

func (s *schema) check(context.Context) (bool, error) { return !s.isMigrated.Load(), nil }

// record stores the migration's result, and returns it.
func (s *schema) record(err error) error {
	if err == nil {
		s.isMigrated.Store(true)
	}
	return err
}

type runFunc func(context.Context, *distlock.Cluster, Check, func() error) error

// withBothRuns calls test for Run and for RunDetached, each with a new cluster.
func withBothRuns(t *testing.T, test func(*testing.T, *distlocktest.Cluster, runFunc)) {
	for name, run := range map[string]runFunc{
		"Run": func(ctx context.Context, cluster *distlock.Cluster, check Check, up func() error) error {
			return Run(ctx, cluster, check, func(context.Context) error { return up() })
		},
		"RunDetached": func(ctx context.Context, cluster *distlock.Cluster, check Check, up func() error) error {
			return RunDetached(ctx, cluster, time.Minute, check, up)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, distlocktest.New(t, 3), run) })
		})
	}
}

var errMigrated = errors.New("the migration has run")

func reportMigration() error { return errMigrated }

func TestUpToDateSchemaNeedsNoLock(t *testing.T) {
	withBothRuns(t, func(t *testing.T, c *distlocktest.Cluster, run runFunc) {
		c.Cut(0)
		soon, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		nothingPending := func(context.Context) (bool, error) { return false, nil }
		recipetest.Must(t, run(soon, c.Member(0), nothingPending, reportMigration))
	})
}

func TestWaitersCheckAgainUnderTheLock(t *testing.T) {
	withBothRuns(t, func(t *testing.T, c *distlocktest.Cluster, run runFunc) {
		var db schema
		var runs atomic.Int32
		recipetest.InEachProcess(t, func(i int) error {
			return run(t.Context(), c.Member(i), db.check, func() error {
				runs.Add(1)
				time.Sleep(10 * time.Second)
				return db.record(nil)
			})
		})
		if n := runs.Load(); n != 1 {
			t.Errorf("the migration ran %d times, want 1", n)
		}
	})
}

func TestFailedCheckCountsAsPending(t *testing.T) {
	withBothRuns(t, func(t *testing.T, c *distlocktest.Cluster, run runFunc) {
		noTable := func(context.Context) (bool, error) { return false, errors.New("no such table") }
		recipetest.WantErr(t, run(t.Context(), c.Member(0), noTable, reportMigration), errMigrated)
	})
}

func TestLockLostDuringTheCheckStartsNoMigration(t *testing.T) {
	withBothRuns(t, func(t *testing.T, c *distlocktest.Cluster, run runFunc) {
		loseTheLock := func(ctx context.Context) (bool, error) {
			if distlock.LockFrom(ctx) != nil {
				c.Cut(0)
				<-ctx.Done()
			}
			return true, ctx.Err()
		}
		err := run(t.Context(), c.Member(0), loseTheLock, reportMigration)
		if !errors.Is(err, distlock.ErrNotHeld) || errors.Is(err, errMigrated) {
			t.Errorf("got %v, want ErrNotHeld without a migration", err)
		}
	})
}

func TestGolangMigrateCheck(t *testing.T) {
	db, err := sql.Open("sqlite", filepath.Join(t.TempDir(), "db"))
	recipetest.Must(t, err)
	defer db.Close()
	for _, step := range []struct {
		name, statement string
		wantUpToDate    bool
	}{
		{"a new database", "SELECT 1", false},
		{"an empty table", "CREATE TABLE schema_migrations (version bigint not null primary key, dirty boolean not null)", false},
		{"an older schema", "INSERT INTO schema_migrations VALUES (6, false)", false},
		{"an unfinished migration", "UPDATE schema_migrations SET version = 7, dirty = true", false},
		{"a finished migration", "UPDATE schema_migrations SET dirty = false", true},
		{"the schema of a later release", "UPDATE schema_migrations SET version = 8", true},
	} {
		_, err := db.ExecContext(t.Context(), step.statement)
		recipetest.Must(t, err)
		if got := isUpToDate(t.Context(), GolangMigrateCheck(db, 7)); got != step.wantUpToDate {
			t.Errorf("%s: isUpToDate() = %v, want %v", step.name, got, step.wantUpToDate)
		}
	}
}
