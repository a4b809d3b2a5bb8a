package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/godistlock/distlock"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"modernc.org/sqlite"
)

const (
	product   = "sku-42"
	delivered = 1_000_000 // initial stock; more than any run sells

	schemaPrefix = "distlock_shop_" // followed by the creator's PID
)

// ledger describes where a run stores its stock and orders.
type ledger struct {
	Database distlock.Dialect
	DSN      string // PostgreSQL only
	Schema   string // the run's Group, and on PostgreSQL its own schema in the user's database
	File     string // SQLite only
}

// newLedger chooses the names for a new ledger. It creates nothing.
func newLedger(o options, folder string, m mode) ledger {
	return ledger{
		Database: o.database, DSN: o.dsn,
		Schema: fmt.Sprintf("%s%d_%s_%s", schemaPrefix, os.Getpid(), m, strings.ToLower(rand.Text()[:8])),
		File:   filepath.Join(folder, string(m)+".db"),
	}
}

// guard names its schema, because other runs may have tokens in theirs.
func (b ledger) guard() distlock.SQLGuard {
	if b.Database == distlock.Postgres {
		return distlock.SQLGuard{Dialect: b.Database, Table: b.Schema + ".distlock_fences"}
	}
	return distlock.SQLGuard{Dialect: b.Database}
}

func (b ledger) open() (*sql.DB, error) {
	if b.Database == distlock.Postgres {
		config, err := pgx.ParseConfig(b.DSN)
		if err != nil {
			return nil, err
		}
		config.RuntimeParams["search_path"] = `"` + b.Schema + `"`
		return stdlib.OpenDB(*config), nil
	}
	// WAL lets other processes read while one writes. Transactions acquire the write lock up front: if
	// one began as a reader, a concurrent write would make it fail with SQLITE_BUSY_SNAPSHOT, and
	// waiting wouldn't help.
	settings := url.Values{"_pragma": {"busy_timeout(5000)", "journal_mode(WAL)"}, "_txlock": {"immediate"}}
	return sql.Open("sqlite", b.File+"?"+settings.Encode())
}

// create creates the tables. Call drop to clean up, even if create fails partway.
func (b ledger) create(ctx context.Context, db *sql.DB) error {
	number := "INTEGER PRIMARY KEY AUTOINCREMENT"
	if b.Database == distlock.Postgres {
		number = "BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY"
		if _, err := db.ExecContext(ctx, `CREATE SCHEMA "`+b.Schema+`"`); err != nil {
			return err
		}
	}
	for _, statement := range []string{
		`CREATE TABLE stock (sku TEXT PRIMARY KEY, n BIGINT NOT NULL)`,
		// An order is inserted while its stock row is locked by the update. Order numbers therefore
		// follow the commit order.
		`CREATE TABLE orders (number ` + number + `, sku TEXT NOT NULL, shop TEXT NOT NULL, stock BIGINT NOT NULL, fence BIGINT NOT NULL)`,
		`CREATE TABLE refused (sku TEXT NOT NULL, shop TEXT NOT NULL, fence BIGINT NOT NULL, newest BIGINT NOT NULL)`,
		fmt.Sprintf(`INSERT INTO stock (sku, n) VALUES ('%s', %d)`, product, delivered),
	} {
		if _, err := db.ExecContext(ctx, statement); err != nil {
			return err
		}
	}
	return b.guard().CreateTable(ctx, db)
}

// drop removes the PostgreSQL schema. The SQLite file is removed with its folder.
func (b ledger) drop(ctx context.Context, db *sql.DB) error {
	if b.Database != distlock.Postgres {
		return nil
	}
	_, err := db.ExecContext(ctx, `DROP SCHEMA IF EXISTS "`+b.Schema+`" CASCADE`)
	return err
}

// result holds the counts of a run, read from the database.
type result struct {
	orders   int64
	oversold int64 // orders minus the items removed from the stock
	// stale counts orders with a lower fencing token than an earlier order. Without locks, it counts
	// orders whose stock changed between the read and the write.
	stale       int64
	rejected    int64 // writes rejected because the guard had seen a higher token
	misrejected int64 // writes rejected even though it hadn't
}

// attempted returns the number of stale writes, applied or rejected.
func (r result) attempted() int64 { return r.stale + r.rejected }

func (b ledger) count(ctx context.Context, db *sql.DB, m mode) (r result, err error) {
	stale := `fence < max(fence) OVER (ORDER BY number ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING)`
	if m == none {
		stale = `stock <> lag(stock) OVER (ORDER BY number) - 1`
	}
	var left, refused int64
	err = errors.Join(
		db.QueryRowContext(ctx, `SELECT n FROM stock WHERE sku = $1`, product).Scan(&left),
		db.QueryRowContext(ctx, `SELECT count(*), coalesce(sum(CASE WHEN stale THEN 1 ELSE 0 END), 0) FROM (SELECT `+stale+` AS stale FROM orders) AS o`).
			Scan(&r.orders, &r.stale),
		db.QueryRowContext(ctx, `SELECT count(*), coalesce(sum(CASE WHEN fence < newest THEN 1 ELSE 0 END), 0) FROM refused`).Scan(&refused, &r.rejected),
	)
	r.oversold = r.orders - (delivered - left)
	r.misrejected = refused - r.rejected
	return r, err
}

// retryWhileBusy retries while another process holds SQLite's write lock. PostgreSQL blocks
// instead, so it needs no retries.
func retryWhileBusy(ctx context.Context, try func() error) error {
	for {
		err := try()
		var e *sqlite.Error
		if !errors.As(err, &e) || e.Code()&0xff != sqliteBusy || ctx.Err() != nil {
			return err
		}
	}
}

const sqliteBusy = 5 // SQLITE_BUSY, the low byte of all its extended codes
