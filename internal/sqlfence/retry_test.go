package sqlfence

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/sim/virtualtime"
)

// These types have the shapes of the drivers' errors. tests/external/sqltest has the real
// drivers.
type (
	stateError  string                                      // pgx and lib/pq
	codeError   int                                         // an application's error
	MySQLError  struct{ Number uint16 }                     // go-sql-driver/mysql
	sqliteErrNo int                                         // mattn/go-sqlite3, like Error
	Error       struct{ Code, ExtendedCode sqliteErrNo }    //nolint:errname // likewise
	otherError  struct{ Number, Code, ExtendedCode uint16 } // an application's error

	fieldError        map[byte]string // bun's pgdriver
	ExtendedErrorCode uint16          // ncruces/go-sqlite3
)

func (e stateError) Error() string    { return "state " + string(e) }
func (e stateError) SQLState() string { return string(e) }
func (e codeError) Error() string     { return "code" }
func (e codeError) Code() int         { return int(e) }
func (e *MySQLError) Error() string   { return "mysql" }
func (e Error) Error() string         { return "sqlite" }
func (e otherError) Error() string    { return "other" }

func (e fieldError) Error() string        { return "fields" }
func (e fieldError) Field(id byte) string { return e[id] }
func (e ExtendedErrorCode) Error() string { return "extended code" }

func TestOnlyConflictsAreRetried(t *testing.T) {
	for cause, retriedIn := range map[error]string{
		stateError("40001"):              Postgres,
		stateError("40P01"):              Postgres,
		stateError("23505"):              "",
		&fieldError{'C': "40P01"}:        Postgres,
		&fieldError{'C': "23505"}:        "",
		ExtendedErrorCode(517):           SQLite,
		ExtendedErrorCode(19):            "",
		codeError(5):                     "",
		&MySQLError{1213}:                MySQL,
		&MySQLError{1205}:                MySQL,
		&MySQLError{1020}:                MySQL,
		&MySQLError{1062}:                "",
		Error{5, 517}:                    SQLite,
		Error{6, 6}:                      "",
		otherError{1213, 5, 5}:           "",
		errors.New("database is locked"): "",
		nil:                              "",
	} {
		for _, err := range []error{cause, fmt.Errorf("wrapped: %w", cause), errors.Join(io.EOF, cause)} {
			for _, dialect := range []string{Postgres, MySQL, SQLite} {
				if got := (Table{dialect: dialect}).isRetryable(err); got != (dialect == retriedIn) {
					t.Errorf("%s: isRetryable(%T %v) = %t, want %t", dialect, cause, err, got, dialect == retriedIn)
				}
			}
		}
	}
}

// A deadlock is retried until the context ends. ErrNotStored is retried only a few times.
func TestRetriesEnd(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		for cause, timesOut := range map[error]bool{&MySQLError{1213}: true, ErrNotStored: false} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			attempts := 0
			err := Table{dialect: MySQL}.Retry(ctx, func() error { attempts++; return cause })
			cancel()
			if !errors.Is(err, cause) || errors.Is(err, context.DeadlineExceeded) != timesOut || attempts < 2 || attempts > 130 {
				t.Errorf("Retry() = %v after %d attempts, want %v after 2 to 130 (timeout: %t)", err, attempts, cause, timesOut)
			}
		}
	})
}
