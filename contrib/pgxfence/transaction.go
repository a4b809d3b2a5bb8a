package pgxfence

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// nativeTx adapts pgx to sqlfence.Tx.
type nativeTx struct{ tx pgx.Tx }

func (n nativeTx) Exec(ctx context.Context, query string, args ...any) error {
	_, err := n.tx.Exec(ctx, query, args...)
	return err
}

func (n nativeTx) Scan(ctx context.Context, query string, args []any, dest ...any) error {
	return n.tx.QueryRow(ctx, query, args...).Scan(dest...)
}

// managedTx is a transaction of Guard.Tx. If it hasn't begun yet, its first Scan sends BEGIN along
// with the query, which saves a round trip. sqlfence's AdmitManaged always starts with a Scan.
//
// PostgreSQL skips the rest of a batch after an error, so the query never runs outside the
// transaction.
type managedTx struct {
	nativeTx // its tx is nil until BEGIN is sent

	options pgx.TxOptions
	conn    *pgx.Conn     // nil if the transaction began immediately
	pooled  *pgxpool.Conn // conn, if we have acquired it from a pool
}

// newManagedTx returns a transaction on db, which the caller must close.
//
// It only postpones BEGIN for pgx's own types, because a wrapper's BeginTx may do more, such as
// setting a role. Nor does it postpone a BeginQuery, which may have several statements. A batch
// would reject those.
func newManagedTx(ctx context.Context, db DB, options pgx.TxOptions) (*managedTx, error) {
	if options.BeginQuery == "" {
		switch db := db.(type) {
		case *pgx.Conn:
			return &managedTx{options: options, conn: db}, nil
		case *pgxpool.Conn:
			return &managedTx{options: options, conn: db.Conn()}, nil
		case *pgxpool.Pool:
			// The pool's SendBatch would make a failure to connect look like a problem with the table.
			pooled, err := db.Acquire(ctx)
			if err != nil {
				return nil, err
			}
			return &managedTx{options: options, conn: pooled.Conn(), pooled: pooled}, nil
		}
	}
	tx, err := db.BeginTx(ctx, options)
	if err != nil {
		return nil, err
	}
	return &managedTx{nativeTx: nativeTx{tx}}, nil
}

func (m *managedTx) Scan(ctx context.Context, query string, args []any, dest ...any) error {
	if m.tx != nil {
		return m.nativeTx.Scan(ctx, query, args, dest...)
	}
	var batch pgx.Batch
	batch.BeginTx(m.options)
	batch.Queue(query, args...).QueryRow(func(row pgx.Row) error { return row.Scan(dest...) })
	results := m.conn.SendBatch(ctx, &batch)
	m.tx = results.Tx() // already closed if the batch fails before BEGIN has run
	return results.Close()
}

// close rolls back, unless the transaction has committed, and returns its connection to the pool.
func (m *managedTx) close(ctx context.Context) {
	if m.tx != nil {
		_ = m.tx.Rollback(ctx)
	}
	if m.pooled != nil {
		m.pooled.Release()
	}
}
