package sqlfence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
)

// Tx is an open transaction, independent of the driver.
//
// Frozen: published versions of pgxfence implement it, so it can't gain methods either.
type Tx interface {
	Exec(ctx context.Context, query string, args ...any) error
	// Scan runs a query that returns one row, and copies its columns to dest.
	Scan(ctx context.Context, query string, args []any, dest ...any) error
}

// ErrNotStored means that the table didn't retain the fencing token that Admit wrote.
var ErrNotStored = errors.New("the table did not store the fence: remove your own triggers, and create it with CreateTable")

// CheckArguments returns an error if ctx is done, or if keys or fence aren't valid for Admit.
//
// Frozen: published versions of pgxfence use it.
func CheckArguments(ctx context.Context, keys []string, fence uint64) error {
	switch {
	case len(keys) == 0:
		return fmt.Errorf("%w keys: the list is empty; pass the lock's keys", base.ErrInvalid)
	case len(keys) > wire.MaxKeys:
		return fmt.Errorf("%w: got %d keys, but the maximum is %d", base.ErrLimit, len(keys), wire.MaxKeys)
	case ctx.Err() != nil:
		return ctx.Err()
	case fence == 0 || fence > wire.MaxFence:
		return fmt.Errorf("%w fence %d: it must be between 1 and %d", base.ErrInvalid, fence, uint64(wire.MaxFence))
	}
	for _, key := range keys {
		switch {
		case key == "": // the empty key is reserved for the row that holds Prune's floor
			return fmt.Errorf("%w key: it must not be empty", base.ErrInvalid)
		case len(key) > wire.MaxKey: // MySQL could silently truncate a longer key
			return fmt.Errorf("%w: the key is %d bytes long, but the maximum is %d; hash it", base.ErrLimit, len(key), wire.MaxKey)
		}
	}
	return nil
}

// Admit stores the fencing token for keys, and locks their rows until tx commits or rolls back. The
// error matches ErrStaleFence if a key has a higher token, or if a key has no row and the floor (an
// upper bound on the tokens that Prune has deleted) is higher.
//
// Invariant: once a transaction commits with a token, no later transaction is admitted with a lower
// token for that key. The upsert never lowers a stored token, and its row lock is held until tx
// finishes, so a newer holder can't be admitted between our check and our commit. Without that
// lock, a paused holder could pass the check and then overwrite its successor's writes.
//
// Frozen: published versions of pgxfence use it.
func (t Table) Admit(ctx context.Context, tx Tx, keys []string, fence int64) error {
	return admission{Table: t, tx: tx, fence: fence}.admit(ctx, keys)
}

// AdmitManaged is like Admit for a transaction that the guard began itself, and must run before
// anything else locks a row. In PostgreSQL, the statement that locks the rows also sets the idle
// timeout, which saves a round trip. If that statement fails, the server releases the locks, so a
// client is never idle with a row lock and no timeout. In MySQL, it overwrites the session's
// LAST_INSERT_ID(), which a caller's own transaction might still need (see upsertAndReport).
//
// Frozen: published versions of pgxfence use it. They send BEGIN with the first Scan, so in
// PostgreSQL, no Exec may come before it.
func (t Table) AdmitManaged(ctx context.Context, tx Tx, keys []string, fence int64) error {
	if err := CheckArguments(ctx, keys, uint64(fence)); err != nil {
		return err
	}
	return admission{Table: t, tx: tx, fence: fence, isManaged: true}.admit(ctx, keys)
}

func (a admission) admit(ctx context.Context, keys []string) error {
	for _, key := range slices.Compact(slices.Sorted(slices.Values(keys))) {
		a.keys = append(a.keys, []byte(key))
	}
	err := a.run(ctx)
	if err == nil || errors.Is(err, base.ErrStaleFence) {
		return err
	}
	var hint string
	if a.mayNeedCreateTable(err) {
		hint = "; CreateTable creates that table"
	}
	return fmt.Errorf("%s: fence %d could not be checked in %s (Dialect %q%s): %w",
		a.names(), a.fence, a.name, a.dialect, hint, a.withMigration(ctx, a.tx, err))
}

// admission holds the state of one Admit call. Its statements always pass keys as parameters, never
// as binary literals. MySQL applies character set conversion only to parameters, so the two forms
// of a key could select different rows.
type admission struct {
	Table
	tx    Tx
	keys  []any // as []byte, deduplicated and sorted; rows are locked in this order
	fence int64

	isManaged bool // the guard began tx; see AdmitManaged
}

// summary aggregates the rows of an Admit call's keys, after the token has been written to them.
type summary struct{ rows, minFence, maxFence, minAdmissions int64 }

func (a admission) run(ctx context.Context) error {
	s, err := a.raise(ctx)
	switch {
	case err != nil:
		return err
	case s.rows != int64(len(a.keys)) || s.minFence < a.fence:
		return ErrNotStored
	case s.minAdmissions == 1:
		// At least one row was just inserted, so Prune may have deleted an earlier row for the same key
		// with a higher token.
		if err := a.checkFloor(ctx); err != nil {
			return err
		}
	}
	if s.maxFence > a.fence {
		return a.stale(ctx, s.maxFence)
	}
	return nil
}

// raise stores the token in every row that doesn't already have a higher one, and reads the rows
// back.
func (a admission) raise(ctx context.Context) (s summary, err error) {
	summarize := "SELECT COUNT(*), COALESCE(MIN(fence), 0), COALESCE(MAX(fence), 0), COALESCE(MIN(admissions), 0)"
	dest := []any{&s.rows, &s.minFence, &s.maxFence, &s.minAdmissions}
	if a.dialect == Postgres { // PostgreSQL can upsert and summarize in one round trip
		// Set the timeouts through extra SELECT columns. An aggregate query always yields one row, so
		// they are always evaluated.
		if a.isManaged {
			summarize += ", " + limitPostgresColumns
			dest = append(dest, new(any), new(any))
		}
		query, args := a.upsert()
		query = "WITH written AS (" + query + " RETURNING fence, admissions) " + summarize + " FROM written"
		err = a.tx.Scan(ctx, query, args, dest...)
		return s, err
	}
	if tx, ok := a.tx.(standardTx); ok && a.dialect == MySQL && a.isManaged && len(a.keys) == 1 {
		s, err = a.upsertAndReport(ctx, tx)
	} else {
		query, args := a.upsert()
		err = a.tx.Exec(ctx, query, args...)
	}
	if err == nil && s.rows == 0 {
		err = a.tx.Scan(ctx, a.selectRows(summarize, ""), a.keys, dest...)
	}
	return s, err
}

// upsert returns the statement that raise executes. It modifies every row even if the token is
// unchanged, because Galera only detects conflicts between its nodes on modified rows.
func (a admission) upsert() (query string, args []any) {
	rows := make([]string, len(a.keys))
	for i, key := range a.keys {
		rows[i] = "(" + a.placeholder(2*i+1) + ", " + a.placeholder(2*i+2) + ", 1, " + a.now() + ")"
		args = append(args, key, a.fence)
	}
	values := " (" + a.key() + ", fence, admissions, admitted_at) VALUES " + strings.Join(rows, ", ")
	if a.dialect == MySQL {
		return "INSERT INTO " + a.name + values + " ON DUPLICATE KEY UPDATE fence = GREATEST(fence, VALUES(fence))," +
			" admissions = admissions + 1, admitted_at = VALUES(admitted_at)", args
	}
	return "INSERT INTO " + a.name + " AS kept" + values + " ON CONFLICT (" + a.key() + ") DO UPDATE SET" +
		" fence = CASE WHEN kept.fence > EXCLUDED.fence THEN kept.fence ELSE EXCLUDED.fence END," +
		" admissions = kept.admissions + 1, admitted_at = EXCLUDED.admitted_at", args
}

// upsertAndReport is MySQL's upsert for a single key, and reads the row back in the same statement.
// A separate SELECT takes two round trips, because the driver prepares it first. The summary is
// empty unless the server confirms that the row holds our key and token.
//
// The statement lists the key twice. The first entry does what upsert does. The second changes
// nothing, but it finds the row as it was stored, after any trigger or truncation. It reports what
// it finds through LAST_INSERT_ID(x), which puts x into the server's reply. The report is derived
// from the token, so we can't mistake another ID for it, such as a proxy's 0.
//
// MariaDB's RETURNING would be simpler. But MySQL lacks it, and ProxySQL logs a warning whenever it
// executes a prepared statement with that clause.
func (a admission) upsertAndReport(ctx context.Context, tx Querier) (summary, error) {
	// The report must be in the first assignment, because later ones see the values assigned so far.
	report := "LAST_INSERT_ID(IF(" + a.key() + " = ? AND fence = ?, 2 * fence + (admissions = 1), 0))"
	query := "INSERT INTO " + a.name + " (" + a.key() + ", fence, admissions, admitted_at)" +
		" VALUES (?, ?, 1, " + a.now() + "), (?, ?, 0, " + a.now() + ")" +
		" ON DUPLICATE KEY UPDATE admitted_at = VALUES(admitted_at) + 0 * " + report + "," +
		" fence = GREATEST(fence, VALUES(fence)), admissions = admissions + VALUES(admissions)"
	result, err := tx.ExecContext(ctx, query, slices.Repeat([]any{a.keys[0], a.fence}, 3)...)
	if err != nil {
		return summary{}, err
	}
	s := summary{rows: 1, minFence: a.fence, maxFence: a.fence}
	switch id, err := result.LastInsertId(); {
	case err == nil && id == 2*a.fence:
		s.minAdmissions = 2 // or more
	case err == nil && id == 2*a.fence+1:
		s.minAdmissions = 1
	default:
		return summary{}, nil
	}
	return s, nil
}

// selectRows returns a query for the admission's rows. In MySQL it is a locking read, because a
// plain read would fix the transaction's snapshot at this point. If a later Admit in the
// transaction then waited for another holder, that holder's writes would be invisible to us.
func (a admission) selectRows(selection, order string) string {
	query := selection + " FROM " + a.byKey() + " WHERE " + a.keyIn(len(a.keys)) + order
	if a.dialect == MySQL {
		query += " FOR UPDATE"
	}
	return query
}

// checkFloor rejects a token below the floor, the upper bound on the tokens that Prune has deleted.
//
// Invariant: the floor read here is at least as high as any token that Prune deleted for these
// keys. Prune commits the floor before it deletes a row, and we read the latest floor after
// inserting our rows. If we read it before the insert, Prune could delete a higher token in
// between, and we would admit a stale one.
func (a admission) checkFloor(ctx context.Context) error {
	floor, err := a.readFloor(ctx)
	if err != nil || floor <= a.fence {
		return err
	}
	// Store the floor as the token in the rows that we just inserted, so that they won't admit our
	// stale token later even if the caller doesn't roll back.
	update := fmt.Sprintf("UPDATE %s SET fence = %d WHERE %s AND admissions = 1", a.byKey(), floor, a.keyIn(len(a.keys)))
	if err := a.tx.Exec(ctx, update, a.keys...); err != nil {
		return err
	}
	return fmt.Errorf("%s: %w: fence %d, but Prune has deleted tokens up to %d; reacquire the lock",
		a.names(), base.ErrStaleFence, a.fence, floor)
}

// readFloor returns the latest floor (the upper bound on the tokens that Prune has deleted), or
// fails if the transaction's snapshot is too old to see it.
func (a admission) readFloor(ctx context.Context) (int64, error) {
	var floor sql.NullInt64
	query := "SELECT MAX(fence) FROM " + a.byKey() + " WHERE " + a.key() + " = " + a.floorKey()
	switch a.dialect {
	case Postgres:
		query = "WITH fresh AS (" + refreshFloor(a.name) + ") " + query
	case MySQL:
		query += " LOCK IN SHARE MODE"
		// The row is only missing in a table from a migration, so Tx tries the read first. Transactions
		// that all find none then deadlock on the insert. Tx retries that, but a caller's own
		// transaction would fail.
		if a.isManaged {
			if err := a.tx.Scan(ctx, query, nil, &floor); err != nil || floor.Valid {
				return floor.Int64, err
			}
		}
		// Make sure that the floor row exists. Otherwise every locking read would take a gap lock, which
		// blocks inserts of other keys.
		if err := a.tx.Exec(ctx, a.InsertFloorSQL()); err != nil {
			return 0, err
		}
	}
	err := a.tx.Scan(ctx, query, nil, &floor)
	return floor.Int64, err
}

// refreshFloor returns a PostgreSQL statement that fails with a serialization error (40001) if the
// floor has changed since the transaction's snapshot.
func refreshFloor(table string) string {
	return "INSERT INTO " + table + ` ("key", fence) SELECT '', 0` +
		" WHERE current_setting('transaction_isolation') <> 'read committed' ON CONFLICT DO NOTHING"
}

// stale returns the error for an Admit call that was rejected because one of its rows holds the
// given higher token. The error names that row's key, if it can be determined.
func (a admission) stale(ctx context.Context, newer int64) error {
	const remedy = "for a newer holder; reacquire the lock"
	key, _ := a.keys[0].([]byte)
	if len(a.keys) > 1 {
		query := a.selectRows("SELECT "+a.key(), " ORDER BY fence DESC LIMIT 1")
		if err := a.tx.Scan(ctx, query, a.keys, &key); err != nil {
			return fmt.Errorf("%s: %w: fence %d, and %d was admitted %s", a.names(), base.ErrStaleFence, a.fence, newer, remedy)
		}
	}
	return fmt.Errorf("%w %s", &base.OvertakenError{Key: string(key), Fence: uint64(a.fence), Admitted: uint64(newer)}, remedy)
}

func (a admission) names() string {
	if len(a.keys) == 1 {
		return fmt.Sprintf("key %q", a.keys[0])
	}
	return fmt.Sprintf("key %q and %d more", a.keys[0], len(a.keys)-1)
}
