package sqltest

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"testing"

	"github.com/godistlock/distlock"
)

// awkwardKeys returns keys that a database might fold, truncate, decode or parse as SQL.
func awkwardKeys() []string {
	everyByte := make([]byte, 256)
	for i := range everyByte {
		everyByte[i] = byte(i)
	}
	long := strings.Repeat("\xff", 1023)
	return []string{
		"a", "A", "a ", "a\x00", "\x00", "\x00a", "ä", "1", "01", "?", "??", "$1", "%d", "x'61'", `\x61`,
		"'; --", `"`, `\`, "*/", "\xbf'", "\xbf\\", "\x95\\", string(everyByte), long + "x", long + "y",
	}
}

// checkKeysInTx sends awkward keys through every statement of Tx. It verifies the rows through
// plain, a connection with default settings.
func checkKeysInTx(t *testing.T, d database, db, plain *sql.DB) {
	ctx, c, g, keys := t.Context(), cluster(t), d.guard(t, plain), awkwardKeys()
	late := lockOf(t, c, keys...)
	wants(t, "Tx with all keys", g.Tx(ctx, db, late, nothing), nil)
	wants(t, "Unlock", late.Unlock(ctx), nil)
	for _, key := range keys {
		if got := d.stored(t, plain, g, key); got != late.Fence() {
			t.Errorf("key %.9q: got token %d, want %d", key, got, late.Fence())
		}
		wants(t, "the next holder", g.Tx(ctx, db, lockOf(t, c, key), nothing), nil)
		err := g.Tx(ctx, db, late, nothing)
		wants(t, "the late holder", err, distlock.ErrStaleFence)
		if want := fmt.Sprintf("%q", key); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want an error that names %s", err, want)
		}
	}
	if got, err := g.Prune(ctx, plain, 0); got != int64(len(keys)) || err != nil {
		t.Errorf("Prune() = %d, %v, want %d, nil", got, err, len(keys))
	}
	wants(t, "the late holder after Prune", g.Tx(ctx, db, late, nothing), distlock.ErrStaleFence)
}

func TestTxTreatsKeysAsDataInEveryMySQLSession(t *testing.T) {
	only(t, distlock.MySQL, func(t *testing.T, d database) {
		settings := []string{
			"NAMES utf8mb4", "NAMES latin1", "NAMES binary",
			"sql_mode = ''", "sql_mode = 'NO_BACKSLASH_ESCAPES'", "sql_mode = 'ANSI,TRADITIONAL'",
			"sql_mode = 'ANSI' /*M! , sql_mode = 'ORACLE,EMPTY_STRING_IS_NULL' */", "sql_safe_updates = 1",
		}
		// The driver forbids interpolateParams with these character sets, because it cannot escape them.
		if !strings.Contains(d.dsn(t, ""), "interpolateParams=true") {
			settings = append(settings, "NAMES gbk", "NAMES sjis", "NAMES big5")
		}
		for _, setting := range settings {
			t.Run(setting, func(t *testing.T) {
				db := d.openBy(t, d.dsn(t, ""))
				db.SetMaxOpenConns(1)
				exec(t, db, "SET "+setting)
				checkKeysInTx(t, d, db, d.open(t))
			})
		}
	})
}

// recordingTx collects the distinct statements of a transaction.
type recordingTx struct {
	*sql.Tx
	statements map[string]bool
}

func (tx recordingTx) ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error) {
	tx.statements[query] = true
	return tx.Tx.ExecContext(ctx, query, args...)
}

func (tx recordingTx) QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row {
	tx.statements[query] = true
	return tx.Tx.QueryRowContext(ctx, query, args...)
}

// An ORM may keep a prepared statement for each distinct text, so literals would exhaust the
// server's limit.
func TestAdmitReusesItsStatements(t *testing.T) {
	each(t, func(t *testing.T, d database) {
		db := d.open(t)
		g := d.guard(t, db)
		tx := recordingTx{begin(t, db, sql.LevelDefault), map[string]bool{}}
		wants(t, "the first key", g.Admit(t.Context(), tx, "a", 1), nil)
		want := len(tx.statements)
		wants(t, "the second key", g.Admit(t.Context(), tx, "b", 2), nil)
		if got := len(tx.statements); got != want {
			t.Errorf("got %d distinct statements after a second key, want %d", got, want)
		}
	})
}
