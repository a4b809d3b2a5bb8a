package sqlfence

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/base"
)

// hangingDB is a database that stops responding at one statement. Its driver ignores contexts, as
// the MySQL driver and lib/pq do in Commit and Rollback.
type hangingDB struct {
	hangsAt string        // the start of the statement
	resume  chan struct{} // closed when the database responds again
	done    []string      // the first word of each statement that has finished
}

func (h *hangingDB) run(statement string) error {
	if strings.HasPrefix(statement, h.hangsAt) {
		<-h.resume
	}
	h.done = append(h.done, strings.Fields(statement)[0])
	return nil
}

func (h *hangingDB) Connect(context.Context) (driver.Conn, error) { return h, nil }
func (h *hangingDB) Driver() driver.Driver                        { return nil }
func (h *hangingDB) Prepare(string) (driver.Stmt, error)          { return nil, errors.ErrUnsupported }
func (h *hangingDB) Close() error                                 { return nil }
func (h *hangingDB) Begin() (driver.Tx, error)                    { return h, nil }
func (h *hangingDB) Commit() error                                { return h.run("COMMIT") }
func (h *hangingDB) Rollback() error                              { return h.run("ROLLBACK") }

func (h *hangingDB) ExecContext(_ context.Context, query string, _ []driver.NamedValue) (driver.Result, error) {
	return driver.ResultNoRows, h.run(query)
}

func defaultTable(t testing.TB, dialect string) Table {
	table, err := NewTable(dialect, "")
	if err != nil {
		t.Fatal(err)
	}
	return table
}

func TestTxDoesNotWaitForAnUnresponsiveDatabase(t *testing.T) {
	const deadline, limit = time.Minute, time.Minute + time.Second
	errSoldOut := errors.New("sold out")
	succeed := func(*sql.Tx) error { return nil }
	for name, c := range map[string]struct {
		dialect string
		hangsAt string
		hangFor time.Duration
		fn      func(*sql.Tx) error
		want    []error
		panics  bool
		done    string // the statements that have run in the end
	}{
		"commit": {
			dialect: Postgres, hangsAt: "COMMIT", hangFor: time.Hour, fn: succeed,
			want: []error{context.DeadlineExceeded}, done: "COMMIT",
		},
		"commit on MySQL": {
			dialect: MySQL, hangsAt: "COMMIT", hangFor: time.Hour, fn: succeed,
			want: []error{context.DeadlineExceeded}, done: "SET SAVEPOINT RELEASE COMMIT SET",
		},
		"commit that finishes just in time": {
			dialect: Postgres, hangsAt: "COMMIT", hangFor: limit - time.Millisecond, fn: succeed, done: "COMMIT",
		},
		"cleanup after a commit": {
			dialect: MySQL, hangsAt: "SET SESSION", hangFor: time.Hour, fn: succeed, done: "SET SAVEPOINT RELEASE COMMIT SET",
		},
		"rollback after an error": {
			dialect: MySQL, hangsAt: "ROLLBACK", hangFor: time.Hour, fn: func(*sql.Tx) error { return errSoldOut },
			want: []error{errSoldOut, context.DeadlineExceeded},
			done: "SET SAVEPOINT ROLLBACK ROLLBACK SET",
		},
		"rollback after a panic": {
			dialect: SQLite, hangsAt: "ROLLBACK", hangFor: time.Hour, fn: func(*sql.Tx) error { panic(errSoldOut) },
			panics: true, done: "ROLLBACK",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := &hangingDB{hangsAt: c.hangsAt, resume: make(chan struct{})}
				time.AfterFunc(c.hangFor, func() { close(h.resume) })
				db := sql.OpenDB(h)
				defer db.Close()
				ctx, cancel := context.WithTimeout(t.Context(), deadline)
				defer cancel()

				began := time.Now()
				var err error
				var panicked any
				func() {
					defer func() { panicked = recover() }()
					err = defaultTable(t, c.dialect).RunTx(ctx, db, c.fn)
				}()
				if got, want := time.Since(began), min(c.hangFor, limit); got != want {
					t.Errorf("RunTx() took %s, want %s", got, want)
				}
				if (panicked == errSoldOut) != c.panics {
					t.Errorf("got panic %v, want fn's panic = %t", panicked, c.panics)
				}
				if c.want == nil && err != nil {
					t.Errorf("RunTx() = %v, want nil", err)
				}
				for _, want := range c.want {
					if !errors.Is(err, want) || !strings.Contains(err.Error(), "outcome is unknown") {
						t.Errorf("RunTx() = %v, want %v and an unknown outcome", err, want)
					}
				}

				<-h.resume
				synctest.Wait()
				if want := strings.Fields(c.done); !slices.Equal(h.done, want) {
					t.Errorf("got statements %q, want %q", h.done, want)
				}
				if n := db.Stats().InUse; n != 0 {
					t.Errorf("got %d connections in use after the database resumed, want 0", n)
				}
			})
		})
	}
}

// panickingDB is a database whose driver panics in Commit.
type panickingDB struct{ *hangingDB }

func (p panickingDB) Connect(context.Context) (driver.Conn, error) { return p, nil }
func (p panickingDB) Begin() (driver.Tx, error)                    { return p, nil }
func (p panickingDB) Commit() error                                { panic("a bug in the driver") }

// Commit runs on a goroutine on which the application can't recover a panic.
func TestTxReturnsAPanicInCommit(t *testing.T) {
	db := sql.OpenDB(panickingDB{&hangingDB{}})
	defer db.Close()
	err := defaultTable(t, Postgres).RunTx(t.Context(), db, func(*sql.Tx) error { return nil })
	if !errors.Is(err, base.ErrPanic) {
		t.Errorf("RunTx() = %v, want ErrPanic", err)
	}
}

// BenchmarkTx measures what a transaction costs in the client alone.
func BenchmarkTx(b *testing.B) {
	for _, d := range []string{Postgres, MySQL} {
		b.Run(d, func(b *testing.B) {
			h := &hangingDB{hangsAt: "nothing"}
			db := sql.OpenDB(h)
			defer db.Close()
			table := defaultTable(b, d)
			for b.Loop() {
				h.done = h.done[:0]
				if err := table.RunTx(b.Context(), db, func(*sql.Tx) error { return nil }); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
