package sqlfence

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
)

// failingTx is a transaction in which every statement fails.
type failingTx struct{ err error }

func (f failingTx) Exec(context.Context, string, ...any) error        { return f.err }
func (f failingTx) Scan(context.Context, string, []any, ...any) error { return f.err }

// sqlState is a PostgreSQL driver's error.
type sqlState string

func (s sqlState) Error() string    { return "SQLSTATE " + string(s) }
func (s sqlState) SQLState() string { return string(s) }

func TestAdmitSuggestsCreateTableOnlyIfTheTableMayBeMissing(t *testing.T) {
	for name, c := range map[string]struct {
		err  error
		want bool
	}{
		"a missing table":        {sqlState("42P01"), true},
		"a wrapped error":        {fmt.Errorf("tracing: %w", sqlState("42P01")), true},
		"an unknown driver":      {errors.New("no such relation"), true},
		"a statement timeout":    {sqlState("57014"), false},
		"a lock timeout":         {fmt.Errorf("tracing: %w", sqlState("55P03")), false},
		"row security":           {sqlState("42501"), false},
		"a standby":              {errors.Join(io.ErrClosedPipe, sqlState("25006")), false},
		"a deadline":             {fmt.Errorf("timeout: %w", context.DeadlineExceeded), false},
		"a cancelled context":    {context.Canceled, false},
		"a network error":        {&net.OpError{Op: "read", Err: io.EOF}, false},
		"a broken connection":    {driver.ErrBadConn, false},
		"a finished transaction": {sql.ErrTxDone, false},
		"a trigger":              {ErrNotStored, false},
	} {
		err := defaultTable(t, Postgres).Admit(t.Context(), failingTx{c.err}, []string{"k"}, 1)
		if !errors.Is(err, c.err) || strings.Contains(err.Error(), "CreateTable creates") != c.want {
			t.Errorf("%s: Admit() = %v, want %v; with the hint: %t", name, err, c.err, c.want)
		}
	}
}
