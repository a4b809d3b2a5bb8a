package sqltest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/godistlock/distlock"
	"github.com/jackc/pgx/v5/pgconn"
	_ "github.com/jackc/pgx/v5/stdlib" // the driver "pgx"
	sqlite "modernc.org/sqlite"
)

// database is a kind of database in one configuration.
type database struct {
	name    string
	dialect distlock.Dialect
	driver  string
	// busyTimeout is in milliseconds; SQLite only.
	dsn    func(t testing.TB, busyTimeout string) string
	levels []sql.IsolationLevel
	whole  bool // the long stress test runs on it too
	found  bool // RowsAffected counts matched rows, even unchanged ones
}

// databases lists the available databases. TestMain fills it, and always includes SQLite.
var databases []database

// missing has the reason for each server that is not available, by the server's name.
var missing = map[string]string{}

func TestMain(m *testing.M) {
	findDatabases()
	if len(missing) > 0 && os.Getenv("DISTLOCK_TEST_DATABASES") == "all" {
		fmt.Println("FAIL: DISTLOCK_TEST_DATABASES asks for all servers; see .ci/databases:", missing)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

func findDatabases() {
	file := func(options string) func(testing.TB, string) string {
		return func(t testing.TB, busyTimeout string) string {
			return "file:" + filepath.Join(t.TempDir(), "test.db") + "?_pragma=journal_mode(wal)&_pragma=synchronous(off)&_pragma=busy_timeout(" + busyTimeout + ")" + options
		}
	}
	serial := []sql.IsolationLevel{sql.LevelDefault} // SQLite transactions are always serializable
	databases = append(databases,
		database{name: "sqlite", dialect: distlock.SQLite, driver: "sqlite", dsn: file(""), levels: serial, whole: true, found: true},
		database{name: "sqlite, immediate", dialect: distlock.SQLite, driver: "sqlite", dsn: file("&_txlock=immediate"), levels: serial, whole: true, found: true})

	if dsn := os.Getenv("DISTLOCK_TEST_POSTGRES"); dsn == "" {
		missing["postgres"] = "DISTLOCK_TEST_POSTGRES is not set"
	} else {
		levels := []sql.IsolationLevel{sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable}
		given := func(options string) func(testing.TB, string) string {
			return func(testing.TB, string) string { return dsn + options }
		}
		simple := " default_query_exec_mode=simple_protocol"
		if strings.Contains(dsn, "://") {
			simple = map[bool]string{true: "&", false: "?"}[strings.Contains(dsn, "?")] + strings.TrimSpace(simple)
		}
		databases = append(databases,
			database{name: "postgres", dialect: distlock.Postgres, driver: "pgx", dsn: given(""), levels: levels, whole: true, found: true},
			database{name: "postgres, simple protocol", dialect: distlock.Postgres, driver: "pgx", dsn: given(simple), levels: levels, found: true})
	}

	if dsn := os.Getenv("DISTLOCK_TEST_MYSQL"); dsn == "" {
		missing["mariadb"] = "DISTLOCK_TEST_MYSQL is not set"
	} else {
		levels := []sql.IsolationLevel{sql.LevelReadUncommitted, sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable}
		given := func(options url.Values) func(testing.TB, string) string {
			return func(t testing.TB, _ string) string {
				c, err := mysql.ParseDSN(dsn)
				if err != nil {
					t.Fatal(err)
				}
				c.ClientFoundRows = options.Has("found")
				c.InterpolateParams = options.Has("interpolate")
				return c.FormatDSN()
			}
		}
		databases = append(databases,
			database{name: "mariadb", dialect: distlock.MySQL, driver: "mysql", dsn: given(nil), levels: levels, whole: true},
			database{name: "mariadb, found rows, interpolated", dialect: distlock.MySQL, driver: "mysql",
				dsn: given(url.Values{"found": nil, "interpolate": nil}), levels: levels, found: true})
	}
}

// each runs test for each database, one after the other.
func each(t *testing.T, test func(t *testing.T, d database)) {
	for _, d := range databases {
		t.Run(d.name, func(t *testing.T) { test(t, d) })
	}
	for name, reason := range missing {
		t.Run(name, func(t *testing.T) { t.Skip(reason) })
	}
}

// pools caches a pool for each driver and DSN, because connecting takes longer than a test.
var pools = make(map[string]*sql.DB)

// open returns a pool. For SQLite it creates a new database with a busy timeout of 30 seconds.
func (d database) open(t testing.TB) *sql.DB {
	t.Helper()
	dsn := d.dsn(t, "30000")
	if d.dialect == distlock.SQLite {
		return d.openBy(t, dsn)
	}
	key := d.driver + " " + dsn
	if pools[key] == nil {
		db, err := sql.Open(d.driver, dsn)
		if err != nil {
			t.Fatal(err)
		}
		db.SetMaxIdleConns(16)
		pools[key] = db
	}
	return pools[key]
}

func (d database) openBy(t testing.TB, dsn string) *sql.DB {
	t.Helper()
	db, err := sql.Open(d.driver, dsn)
	if err != nil {
		t.Fatal(err)
	}
	db.SetMaxIdleConns(16)
	t.Cleanup(func() { db.Close() })
	if err := db.PingContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	return db
}

var tables atomic.Int64

// unique returns a new table name. It drops that table before and after the test.
func (d database) unique(t testing.TB, db *sql.DB, name string) string {
	t.Helper()
	name = fmt.Sprintf("%s_%d", name, tables.Add(1))
	drop := func() {
		if _, err := db.ExecContext(context.Background(), "DROP TABLE IF EXISTS "+name); err != nil {
			t.Errorf("dropping %s: got %v, want nil", name, err)
		}
	}
	drop()
	t.Cleanup(drop)
	return name
}

// guard returns a SQLGuard with a new table.
func (d database) guard(t testing.TB, db *sql.DB) distlock.SQLGuard {
	t.Helper()
	g := distlock.SQLGuard{Dialect: d.dialect, Table: d.unique(t, db, "fences")}
	if err := g.CreateTable(t.Context(), db); err != nil {
		t.Fatal(err)
	}
	return g
}

// args replaces each ? in query with the dialect's placeholder.
func (d database) args(query string) string {
	if d.dialect != distlock.Postgres {
		return query
	}
	var b strings.Builder
	for i, part := range strings.Split(query, "?") {
		if i > 0 {
			fmt.Fprintf(&b, "$%d", i)
		}
		b.WriteString(part)
	}
	return b.String()
}

// key returns the name of the key column, quoted for the dialect.
func (d database) key() string {
	if d.dialect == distlock.MySQL {
		return "`key`"
	}
	return "key"
}

// retryReason returns the name of err if the transaction should be retried, and otherwise "".
func retryReason(err error) string {
	var pg *pgconn.PgError
	var my *mysql.MySQLError
	var lite *sqlite.Error
	switch {
	case errors.As(err, &pg) && (pg.Code == "40001" || pg.Code == "40P01"):
		return pg.Code
	case errors.As(err, &my) && (my.Number == 1213 || my.Number == 1205 || my.Number == 1020):
		return fmt.Sprint(my.Number)
	case errors.As(err, &lite) && (lite.Code()&0xff == 5 || lite.Code()&0xff == 6):
		// SQLITE_BUSY, SQLITE_LOCKED.
		return fmt.Sprintf("SQLITE_BUSY %d", lite.Code())
	}
	return ""
}

// deadlock reports whether err is the database's deadlock error.
func deadlock(err error) bool { return retryReason(err) == "40P01" || retryReason(err) == "1213" }

// begin starts a transaction that ends with the test at the latest.
func begin(t testing.TB, db *sql.DB, level sql.IsolationLevel) *sql.Tx {
	t.Helper()
	tx, err := db.BeginTx(context.Background(), &sql.TxOptions{Isolation: level})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tx.Rollback() })
	return tx
}

// admitted runs Admit in its own transaction.
func admitted(db *sql.DB, g distlock.SQLGuard, level sql.IsolationLevel, fence distlock.Fence, keys ...string) error {
	ctx := context.Background()
	tx, err := db.BeginTx(ctx, &sql.TxOptions{Isolation: level})
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := g.AdmitAll(ctx, tx, keys, fence); err != nil {
		return err
	}
	return tx.Commit()
}

// stored returns the fence in the table.
func (d database) stored(t testing.TB, db *sql.DB, g distlock.SQLGuard, key string) (fence distlock.Fence) {
	t.Helper()
	err := db.QueryRowContext(t.Context(), d.args("SELECT fence FROM "+g.Table+" WHERE "+d.key()+" = ?"), []byte(key)).Scan(&fence)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		t.Fatalf("got error %v, want nil or ErrNoRows", err)
	}
	return fence
}

// exec runs a statement and fails the test on an error.
func exec(t testing.TB, tx distlock.SQLTx, query string, args ...any) {
	t.Helper()
	if _, err := tx.ExecContext(t.Context(), query, args...); err != nil {
		t.Fatalf("%s: got %v, want nil", query, err)
	}
}

// wants reports whether err matches the expected error, which may be nil.
func wants(t testing.TB, what string, err, is error) {
	t.Helper()
	if !errors.Is(err, is) || (err == nil) != (is == nil) {
		t.Errorf("%s: got %v, want %v", what, err, is)
	}
}
