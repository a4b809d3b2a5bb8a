package sqltest

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/pgxfence"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgconn/ctxwatch"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
)

// committer runs one statement in a guarded transaction.
type committer func(ctx context.Context, statement string) error

// committers returns a committer for each way in which a PostgreSQL driver reacts to a context.
func committers(t *testing.T, dsn string, g distlock.SQLGuard) map[string]committer {
	lock := lockOf(t, cluster(t), "a")
	standard := func(db *sql.DB) committer {
		t.Cleanup(func() { db.Close() })
		return func(ctx context.Context, statement string) error {
			return g.Tx(ctx, db, lock, func(tx *sql.Tx) error {
				_, err := tx.ExecContext(ctx, statement)
				return err
			})
		}
	}
	native := func(config *pgxpool.Config) committer {
		pool, err := pgxpool.NewWithConfig(t.Context(), config)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(pool.Close)
		return func(ctx context.Context, statement string) error {
			return pgxfence.Guard{Table: g.Table}.Tx(ctx, pool, lock, func(tx pgx.Tx) error {
				_, err := tx.Exec(ctx, statement)
				return err
			})
		}
	}
	plain, err := pgxpool.ParseConfig(dsn)
	if err != nil {
		t.Fatal(err)
	}
	cancelling := plain.Copy()
	cancelling.ConnConfig.BuildContextWatcherHandler = func(conn *pgconn.PgConn) ctxwatch.Handler {
		return &pgconn.CancelRequestContextWatcherHandler{Conn: conn, DeadlineDelay: time.Minute}
	}
	return map[string]committer{
		"libpq":                       standard(openLazily(t, "postgres", dsn)),
		"pgx":                         standard(stdlib.OpenDB(*plain.ConnConfig)),
		"pgx with CancelRequest":      standard(stdlib.OpenDB(*cancelling.ConnConfig)),
		"pgxfence":                    native(plain),
		"pgxfence with CancelRequest": native(cancelling),
	}
}

// A cancel request makes PostgreSQL stop waiting for its standby, and report success.
func TestTxConfirmsNoCommitThatTheStandbyLacks(t *testing.T) {
	t.Parallel()
	dsn, admin := newOwnPostgres(t).primary("--synchronous_standby_names=gone", "--synchronous_commit=local")
	for name, commit := range committers(t, dsn, postgres.guard(t, admin)) {
		ctx, cancel := context.WithCancel(t.Context())
		result := make(chan error, 1)
		go func() { result <- commit(ctx, "SET LOCAL synchronous_commit = on") }()
		awaitWaitingCommit(t, admin)
		cancel()
		err := <-result
		wants(t, name, err, context.Canceled)
		if !strings.Contains(fmt.Sprint(err), "outcome is unknown") {
			t.Errorf("%s: Tx() = %v, want an unknown outcome", name, err)
		}
		eventually(t, "the server stops waiting", func() bool {
			return number(t, admin, "SELECT COUNT(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'") == 0
		})
	}
}

func TestTxConfirmsACommitThatFinishesJustAfterItsContext(t *testing.T) {
	d := onServer(distlock.Postgres, "pgx", server(t, "DISTLOCK_TEST_POSTGRES"))
	db := d.open(t)
	parents, children := stockOf(t, d, db), d.unique(t, db, "children")
	exec(t, db, "CREATE TABLE "+children+" (sku VARCHAR(9) REFERENCES "+parents+" INITIALLY DEFERRED)")
	for name, commit := range committers(t, d.dsn(t, ""), d.guard(t, db)) {
		exec(t, db, "DELETE FROM "+children)
		blocker := begin(t, db, sql.LevelDefault) // the commit checks the reference, so it has to wait
		exec(t, blocker, "SELECT 1 FROM "+parents+" FOR UPDATE")
		ctx, cancel := context.WithCancel(t.Context())
		result := make(chan error, 1)
		go func() { result <- commit(ctx, "INSERT INTO "+children+" VALUES ('a')") }()
		eventually(t, "the commit waits", func() bool {
			return number(t, db, "SELECT COUNT(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query ILIKE 'commit'") == 1
		})
		cancel()
		time.Sleep(100 * time.Millisecond) // lets a driver react
		wants(t, "Rollback", blocker.Rollback(), nil)
		wants(t, name, <-result, nil)
		if got := number(t, db, "SELECT COUNT(*) FROM "+children); got != 1 {
			t.Errorf("%s: got %d rows, want 1", name, got)
		}
	}
}

func TestTxReportsADeadlineWhileWaitingForThePool(t *testing.T) {
	d := onServer(distlock.Postgres, "pgx", server(t, "DISTLOCK_TEST_POSTGRES"))
	g, db := d.guard(t, d.open(t)), d.openBy(t, d.dsn(t, ""))
	lock := lockOf(t, cluster(t), "a")
	db.SetMaxOpenConns(1)
	begin(t, db, sql.LevelDefault)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	wants(t, "Tx", g.Tx(ctx, db, lock, nothing), context.DeadlineExceeded)
}
