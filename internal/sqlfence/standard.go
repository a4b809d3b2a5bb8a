package sqlfence

import (
	"context"
	"database/sql"
	"fmt"
	"reflect"

	"github.com/godistlock/distlock/internal/base"
)

// Querier is the subset of methods that we need from both *sql.DB and *sql.Tx.
type Querier interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// AdmitStandard is Admit for database/sql. The error matches ErrInvalid if tx is not a transaction.
func (t Table) AdmitStandard(ctx context.Context, tx Querier, keys []string, fence int64) error {
	if err := checkTx(tx); err != nil {
		return err
	}
	return t.Admit(ctx, standardTx{tx}, keys, fence)
}

var (
	errNoTx         = fmt.Errorf("%w SQLGuard: the transaction is nil", base.ErrInvalid)
	errNoAutocommit = fmt.Errorf("%w SQLGuard: CreateTable and Prune require autocommit to be enabled", base.ErrInvalid)
)

// lacksAutocommit reports whether db is a MySQL pool with autocommit turned off. A write would then
// return its connection to the pool with a transaction still open.
func (t Table) lacksAutocommit(ctx context.Context, db Querier) bool {
	if t.dialect != MySQL || !isPool(db) {
		return false
	}
	var off bool
	err := db.QueryRowContext(ctx, "SELECT @@autocommit = 0").Scan(&off)
	return err == nil && off
}

// checkTx returns an error if tx is nil, or is a pool or connection rather than a transaction.
func checkTx(tx Querier) error {
	if t, is := tx.(*sql.Tx); tx == nil || is && t == nil {
		return errNoTx
	}
	if isPool(tx) {
		return fmt.Errorf("%w SQLGuard: a %T is not a transaction, so it cannot protect a write; use a *sql.Tx", base.ErrInvalid, tx)
	}
	return nil
}

// isPool reports whether q can begin transactions and isn't a transaction itself. The result type
// of Begin varies between libraries, so we match on the method name only. We look for a Commit
// method first, because some transactions have a Begin method for savepoints.
func isPool(q Querier) bool {
	if _, isTx := q.(interface{ Commit() error }); isTx {
		return false
	}
	v := reflect.ValueOf(q)
	return v.MethodByName("BeginTx").IsValid() || v.MethodByName("Begin").IsValid()
}

// Standard returns tx as a Tx.
func Standard(tx *sql.Tx) Tx { return standardTx{tx} }

// standardTx adapts database/sql to Tx.
type standardTx struct{ Querier }

func (tx standardTx) Exec(ctx context.Context, query string, args ...any) error {
	_, err := tx.ExecContext(ctx, query, args...)
	return err
}

func (tx standardTx) Scan(ctx context.Context, query string, args []any, dest ...any) error {
	return tx.QueryRowContext(ctx, query, args...).Scan(dest...)
}
