package distlock

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/lifecycle"
	"github.com/godistlock/distlock/internal/sqlfence"
	"github.com/godistlock/distlock/internal/testkit/fixture"
)

// fakeDB is a database with scripted replies. tests/external/sqltest tests the guard on real
// databases.
type fakeDB struct {
	rows    int64 // affected by a statement
	counted error // returned by RowsAffected
	answer  []driver.Value
	fails   error

	queries []string
	args    [][]driver.Value
}

func (f *fakeDB) Connect(context.Context) (driver.Conn, error) { return fakeConn{f}, nil }
func (f *fakeDB) Driver() driver.Driver                        { return nil }

type fakeConn struct{ *fakeDB }

func (c fakeConn) Prepare(query string) (driver.Stmt, error) { return fakeStmt{c, query}, nil }
func (c fakeConn) Close() error                              { return nil }
func (c fakeConn) Begin() (driver.Tx, error)                 { return c, nil }
func (c fakeConn) Commit() error                             { return nil }
func (c fakeConn) Rollback() error                           { return nil }

type fakeStmt struct {
	fakeConn
	query string
}

func (s fakeStmt) NumInput() int { return -1 }

func (s fakeStmt) Exec(args []driver.Value) (driver.Result, error) {
	s.queries, s.args = append(s.queries, s.query), append(s.args, args)
	return fakeResult{s.fakeDB}, s.fails
}

func (s fakeStmt) Query(args []driver.Value) (driver.Rows, error) {
	s.queries, s.args = append(s.queries, s.query), append(s.args, args)
	return &fakeRows{answer: s.answer}, s.fails
}

type fakeResult struct{ *fakeDB }

func (r fakeResult) LastInsertId() (int64, error) { return 0, nil }
func (r fakeResult) RowsAffected() (int64, error) { return r.rows, r.counted }

type fakeRows struct {
	answer []driver.Value
	read   bool
}

func (r *fakeRows) Columns() []string { return make([]string, len(r.answer)) }
func (r *fakeRows) Close() error      { return nil }
func (r *fakeRows) Next(row []driver.Value) error {
	if r.read || len(r.answer) == 0 {
		return io.EOF
	}
	r.read = true
	copy(row, r.answer)
	return nil
}

// fakeTx begins a transaction in f and rolls it back when the test ends.
func fakeTx(t *testing.T, f *fakeDB) *sql.Tx {
	t.Helper()
	db := sql.OpenDB(f)
	t.Cleanup(func() { db.Close() })
	tx, err := db.Begin()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tx.Rollback() })
	return tx
}

var dialects = []Dialect{Postgres, MySQL, SQLite}

func TestInvalidSQLGuardIsRejected(t *testing.T) {
	f := &fakeDB{rows: 1}
	tx := fakeTx(t, f)
	for _, c := range []struct {
		guard   SQLGuard
		phrases []string
	}{
		{SQLGuard{}, []string{"SQLGuard.Dialect", `""`, `"postgres", "mysql" or "sqlite"`}},
		{SQLGuard{Dialect: "oracle"}, []string{"SQLGuard.Dialect", `"oracle"`}},
		{SQLGuard{Dialect: "Postgres"}, []string{"SQLGuard.Dialect"}},
	} {
		wantRejected(t, c.guard, tx, c.phrases...)
	}
	for _, name := range []string{
		" ", "a b", "a;", `a"`, "a`", "a'", "a.b.c", ".a", "a.", ".", "1a", "a.1b", "a-b", "ä", "a\x00", "a\n", "$1", "?", "a--", `a" (key) VALUES (1); DROP TABLE x; --`,
		strings.Repeat("a", 64), "a." + strings.Repeat("a", 64), strings.Repeat("a", 1<<20),
	} {
		for _, d := range dialects {
			wantRejected(t, SQLGuard{Dialect: d, Table: name}, tx, "SQLGuard.Table", "plain name")
		}
	}
	if len(f.queries) != 0 {
		t.Errorf("invalid input reached the database: %q", f.queries)
	}
}

func wantRejected(t *testing.T, g SQLGuard, tx SQLTx, phrases ...string) {
	t.Helper()
	what := fmt.Sprintf("%.80v", g)
	_, err := g.TableSQL()
	fixture.WantError(t, what, err, ErrInvalid, phrases...)
	if err != nil && len(err.Error()) > 1000 {
		t.Errorf("%s: got an error of %d bytes, want at most 1000", what, len(err.Error()))
	}
	fixture.WantError(t, what, g.CreateTable(t.Context(), tx), ErrInvalid, phrases...)
	fixture.WantError(t, what, g.Admit(t.Context(), tx, "k", 1), ErrInvalid, phrases...)
	fixture.WantError(t, what, g.AdmitAll(t.Context(), tx, []string{"k"}, 1), ErrInvalid, phrases...)
}

func TestTableSQL(t *testing.T) {
	for _, c := range []struct {
		guard SQLGuard
		want  string
	}{
		{SQLGuard{Dialect: Postgres}, `CREATE TABLE IF NOT EXISTS "distlock_fences" ("key" BYTEA NOT NULL PRIMARY KEY, fence BIGINT NOT NULL, admissions BIGINT NOT NULL DEFAULT 1, admitted_at BIGINT NOT NULL DEFAULT 0)`},
		{SQLGuard{Dialect: Postgres, Table: "App.Fences"}, `CREATE TABLE IF NOT EXISTS "app"."fences" ("key" BYTEA NOT NULL PRIMARY KEY, fence BIGINT NOT NULL, admissions BIGINT NOT NULL DEFAULT 1, admitted_at BIGINT NOT NULL DEFAULT 0)`},
		{SQLGuard{Dialect: MySQL, Table: "App._f2"}, "CREATE TABLE IF NOT EXISTS `App`.`_f2` (`key` VARBINARY(1024) NOT NULL PRIMARY KEY, fence BIGINT NOT NULL, admissions BIGINT NOT NULL DEFAULT 1, admitted_at BIGINT NOT NULL DEFAULT 0) ENGINE=InnoDB"},
		{SQLGuard{Dialect: SQLite, Table: strings.Repeat("f", 63)},
			`CREATE TABLE IF NOT EXISTS "` + strings.Repeat("f", 63) + `" ("key" BLOB NOT NULL PRIMARY KEY, fence BIGINT NOT NULL, admissions BIGINT NOT NULL DEFAULT 1, admitted_at BIGINT NOT NULL DEFAULT 0) WITHOUT ROWID`},
	} {
		if got, err := c.guard.TableSQL(); err != nil || got != c.want {
			t.Errorf("%v: %s, %v; want %s", c.guard, got, err, c.want)
		}
	}
}

// ormPool begins transactions of its own type, like GORM's connection pool.
type ormPool struct{ SQLTx }

func (ormPool) BeginTx(context.Context, *sql.TxOptions) (SQLTx, error) {
	return nil, errors.ErrUnsupported
}

// nestingTx is a transaction that begins savepoints.
type nestingTx struct{ ormPool }

func (nestingTx) Commit() error { return errors.ErrUnsupported }

func TestSQLGuardWantsATransaction(t *testing.T) {
	f := &fakeDB{answer: summary(1, 1, 1)}
	db := sql.OpenDB(f)
	defer db.Close()
	conn, err := db.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for _, d := range dialects {
		g := SQLGuard{Dialect: d}
		for _, tx := range []SQLTx{db, conn, struct{ *sql.DB }{db}, ormPool{db}} {
			fixture.WantError(t, fmt.Sprintf("%T", tx), g.Admit(t.Context(), tx, "k", 1), ErrInvalid, fmt.Sprintf("%T", tx), "use a *sql.Tx")
			fixture.WantError(t, fmt.Sprintf("%T", tx), g.AdmitAll(t.Context(), tx, []string{"k"}, 1), ErrInvalid, fmt.Sprintf("%T", tx))
		}
		for _, tx := range []SQLTx{nil, (*sql.Tx)(nil)} {
			fixture.WantError(t, "nil", g.Admit(t.Context(), tx, "k", 1), ErrInvalid, "nil")
		}
		fixture.WantError(t, "nil", g.CreateTable(t.Context(), nil), ErrInvalid, "nil")
	}
	if len(f.queries) != 0 {
		t.Errorf("got queries %q, want none", f.queries)
	}
	tx := fakeTx(t, f)
	for _, wrapped := range []SQLTx{struct{ *sql.Tx }{tx}, struct{ SQLTx }{tx}, nestingTx{ormPool{tx}}} {
		if err := (SQLGuard{Dialect: SQLite}).Admit(t.Context(), wrapped, "k", 1); err != nil {
			t.Errorf("Admit(%T) = %v, want nil", wrapped, err)
		}
	}
}

func TestSQLGuardValidatesArguments(t *testing.T) {
	f := &fakeDB{rows: 1}
	tx, g := fakeTx(t, f), SQLGuard{Dialect: SQLite}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	many := make([]string, 65)
	for i := range many {
		many[i] = "k"
	}
	for i, c := range []struct {
		ctx   context.Context
		keys  []string
		fence Fence
		is    error
	}{
		{t.Context(), nil, 1, ErrInvalid}, {t.Context(), []string{"k", ""}, 1, ErrInvalid}, {t.Context(), []string{"k"}, 0, ErrInvalid}, {t.Context(), []string{"k"}, 1 << 53, ErrInvalid},
		{t.Context(), []string{"a", strings.Repeat("k", 1025)}, 1, ErrLimit}, {t.Context(), many, 1, ErrLimit}, {ended, []string{"k"}, 1, context.Canceled},
	} {
		fixture.WantError(t, fmt.Sprint(i), g.AdmitAll(c.ctx, tx, c.keys, c.fence), c.is)
		if len(c.keys) == 1 {
			fixture.WantError(t, fmt.Sprint(i), g.Admit(c.ctx, tx, c.keys[0], c.fence), c.is)
		}
	}
	if len(f.queries) != 0 {
		t.Errorf("got queries %q, want none", f.queries)
	}
}

// AdmitAll sends each key once, as bytes, in ascending order. It does not change the caller's
// slice.
func TestAdmitAllOrder(t *testing.T) {
	for _, d := range dialects {
		f := &fakeDB{answer: summary(3, 7, 7)}
		keys := []string{"b", "\xff", "a", "b"}
		if err := (SQLGuard{Dialect: d}).AdmitAll(t.Context(), fakeTx(t, f), keys, 7); err != nil {
			t.Errorf("%s: AdmitAll() = %v, want nil", d, err)
		}
		if !slices.Equal(keys, []string{"b", "\xff", "a", "b"}) {
			t.Errorf("%s: got keys %q after the call, want them unchanged", d, keys)
		}
		if got, want := fmt.Sprintf("%q", f.args[0]), fmt.Sprintf("%q", []driver.Value{[]byte("a"), int64(7), []byte("b"), int64(7), []byte("\xff"), int64(7)}); got != want {
			t.Errorf("%s: arguments %s; want %s", d, got, want)
		}
		for i, query := range f.queries {
			if n := len(regexp.MustCompile(`\?|\$\d+`).FindAllString(query, -1)); n != len(f.args[i]) {
				t.Errorf("%s: got %d placeholders, want %d: %s", d, n, len(f.args[i]), query)
			}
		}
	}
}

// summary returns the database's answer about rows that existed before an admission.
func summary(rows, leastFence, greatestFence int64) []driver.Value {
	return []driver.Value{rows, leastFence, greatestFence, int64(2)}
}

func TestSQLGuardVerdicts(t *testing.T) {
	lost := errors.New("connection lost")
	for name, c := range map[string]struct {
		db fakeDB
		is error
	}{
		"a newer fence": {fakeDB{answer: summary(2, 7, 9)}, ErrStaleFence},
		"a missing row": {fakeDB{answer: summary(1, 7, 7)}, sqlfence.ErrNotStored},
		"a lost write":  {fakeDB{answer: summary(2, 6, 7)}, sqlfence.ErrNotStored},
		"no answer":     {fakeDB{}, sql.ErrNoRows},
		"a failure":     {fakeDB{fails: lost}, lost},
	} {
		for _, d := range dialects {
			err := (SQLGuard{Dialect: d}).AdmitAll(t.Context(), fakeTx(t, &c.db), []string{"a", "b"}, 7)
			fixture.WantError(t, name, err, c.is, `key "a" and 1 more`, "fence 7")
			if c.is != ErrStaleFence && errors.Is(err, ErrStaleFence) {
				t.Errorf("%s, %s: %v counts as stale", d, name, err)
			}
		}
	}
}

func TestStaleIfNone(t *testing.T) {
	lost, uncounted := errors.New("connection lost"), errors.New("not counted")
	for i, c := range []struct {
		db fakeDB
		is error
	}{
		{fakeDB{rows: 1}, nil}, {fakeDB{rows: 5}, nil}, {fakeDB{}, ErrStaleFence}, {fakeDB{rows: 1, counted: uncounted}, uncounted}, {fakeDB{rows: 1, fails: lost}, lost},
	} {
		err := StaleIfNone(fakeTx(t, &c.db).ExecContext(t.Context(), "UPDATE stock SET fence = ? WHERE fence <= ?", Fence(7), Fence(7)))
		if !errors.Is(err, c.is) || (err == nil) != (c.is == nil) || errors.Is(err, ErrStaleFence) != (c.is == ErrStaleFence) {
			t.Errorf("%d: %v; want %v", i, err, c.is)
		}
		if got := c.db.args[0]; len(got) != 2 || got[0] != int64(7) {
			t.Errorf("got arguments %v of type %T, want int64(7) twice", got, got[0])
		}
	}
}

func TestTxValidatesArguments(t *testing.T) {
	ctx := t.Context()
	c, err := Join(Config{Bind: "127.0.0.1:0", Expect: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	db := sql.OpenDB(&fakeDB{fails: errors.New("it was asked")})
	defer db.Close()
	lock, err := c.Lock(ctx, "k")
	if err != nil {
		t.Fatal(err)
	}
	shared, err := c.Lock(ctx, "many", Shared())
	if err != nil {
		t.Fatal(err)
	}
	good := SQLGuard{Dialect: Postgres}
	fn := func(*sql.Tx) error { return nil }
	fixture.WantError(t, "no database", good.Tx(ctx, nil, lock, fn), ErrInvalid)
	fixture.WantError(t, "no lock", good.Tx(ctx, db, nil, fn), ErrInvalid)
	fixture.WantError(t, "no function", good.Tx(ctx, db, lock, nil), ErrInvalid)
	fixture.WantError(t, "no dialect", SQLGuard{}.Tx(ctx, db, lock, fn), ErrInvalid)
	fixture.WantError(t, "a shared lock", good.Tx(ctx, db, shared, fn), ErrInvalid)
	if err := good.Tx(ctx, db, lock, fn); err == nil || errors.Is(err, ErrInvalid) {
		t.Errorf("Tx() with valid arguments = %v, want the database's error", err)
	}
}

func TestTxAfterLeaveNamesTheRemedy(t *testing.T) {
	ctx := t.Context()
	c, err := Join(Config{Bind: "127.0.0.1:0", Expect: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	lock, err := c.Lock(ctx, "k", Detached(10*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Leave(ctx); err != nil {
		t.Fatal(err)
	}
	fixture.WantError(t, "the check in Tx", lock.checkHeld(ctx), ErrStaleFence, "finish the work before Leave or Close")
}

func TestTxAfterAFailureNamesTheFailure(t *testing.T) {
	c, err := Join(Config{Bind: "127.0.0.1:0", Expect: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	lock, err := c.Lock(t.Context(), "k", Detached(10*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	lifecycle.Inspect(c.monitor).Node.Fail(errors.New("the disk is full"))
	<-c.Done()
	err = lock.checkHeld(t.Context())
	fixture.WantError(t, "the check in Tx", err, ErrStaleFence, "the disk is full")
	if strings.Contains(err.Error(), "Leave") {
		t.Errorf("the check in Tx = %v, want no advice on Leave", err)
	}
}

// The other defects are tested on real servers.
func TestCreateTableRejectsTiDB(t *testing.T) {
	const isTiDB, lacksTransactions = true, false
	tx := fakeTx(t, &fakeDB{answer: []driver.Value{isTiDB, lacksTransactions}})
	fixture.WantError(t, "CreateTable", SQLGuard{Dialect: MySQL}.CreateTable(t.Context(), tx), ErrInvalid, "TiDB", "StaleIfNone")
}

func TestCreateTableFailsIfItCannotCheckTheSchema(t *testing.T) {
	for _, d := range []Dialect{Postgres, MySQL} {
		err := SQLGuard{Dialect: d}.CreateTable(t.Context(), fakeTx(t, &fakeDB{}))
		fixture.WantError(t, string(d), err, sql.ErrNoRows, "checking the schema")
	}
}
