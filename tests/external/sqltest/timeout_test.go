package sqltest

import (
	"context"
	"database/sql"
	"testing"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/pgxfence"
	"github.com/godistlock/distlock/internal/sqlfence"
	"github.com/jackc/pgx/v5"
)

// idleTimeoutSQL returns PostgreSQL's idle timeout in milliseconds.
const idleTimeoutSQL = "SELECT setting::int FROM pg_settings WHERE name = 'idle_in_transaction_session_timeout'"

func wantIdleTimeout(t *testing.T, when string, tx pgx.Tx, want int) {
	t.Helper()
	var got int
	if err := tx.QueryRow(t.Context(), idleTimeoutSQL).Scan(&got); got != want || err != nil {
		t.Errorf("idle timeout %s = %d ms, %v, want %d ms", when, got, err, want)
	}
}

// watchedTx is a sqlfence.Tx that requires the idle timeout after every statement, because a
// process can be paused between any two.
type watchedTx struct {
	t  *testing.T
	tx pgx.Tx
}

func (w watchedTx) Exec(ctx context.Context, query string, args ...any) error {
	defer wantIdleTimeout(w.t, "after "+query, w.tx, 10000)
	_, err := w.tx.Exec(ctx, query, args...)
	return err
}

func (w watchedTx) Scan(ctx context.Context, query string, args []any, dest ...any) error {
	defer wantIdleTimeout(w.t, "after "+query, w.tx, 10000)
	return w.tx.QueryRow(ctx, query, args...).Scan(dest...)
}

func TestIdleTimeoutCoversEveryRowLock(t *testing.T) {
	only(t, distlock.Postgres, func(t *testing.T, d database) {
		ctx, db, pool := t.Context(), d.open(t), d.pgxPool(t)
		g := d.guard(t, db)
		table, err := sqlfence.NewTable(sqlfence.Postgres, g.Table)
		if err != nil {
			t.Fatal(err)
		}
		run := func(fence int64) error {
			return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
				wantIdleTimeout(t, "of a new transaction", tx, 0)
				return table.AdmitManaged(ctx, watchedTx{t, tx}, []string{"a", "b"}, fence)
			})
		}
		wants(t, "new keys", run(7), nil)
		wants(t, "known keys", run(8), nil)
		wants(t, "a stale token", run(7), distlock.ErrStaleFence)
		_, err = g.Prune(ctx, db, 0)
		wants(t, "Prune", err, nil)
		wants(t, "a token below the floor", run(7), distlock.ErrStaleFence)
	})
}

// A timeout would abort the long transactions of programs that call Admit.
func TestAdmitSetsNoIdleTimeout(t *testing.T) {
	only(t, distlock.Postgres, func(t *testing.T, d database) {
		ctx, db := t.Context(), d.open(t)
		g := d.guard(t, db)
		wants(t, "pgxfence", pgx.BeginFunc(ctx, d.pgxPool(t), func(tx pgx.Tx) error {
			defer wantIdleTimeout(t, "after Guard.Admit", tx, 0)
			return pgxfence.Guard{Table: g.Table}.Admit(ctx, tx, "a", 1)
		}), nil)
		tx := begin(t, db, sql.LevelDefault)
		wants(t, "SQLGuard", g.Admit(ctx, tx, "a", 1), nil)
		if got := number(t, tx, idleTimeoutSQL); got != 0 {
			t.Errorf("idle timeout after SQLGuard.Admit = %d ms, want 0", got)
		}
	})
}
