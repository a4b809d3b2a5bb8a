package sqltest

import (
	"database/sql"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/godistlock/distlock"
)

// conversion is a MySQL setup in which the server converts a key that is sent as a parameter, but
// not one that is sent as a binary literal, which is what interpolateParams does.
type conversion struct {
	name    string
	column  string // the type of the key column, or "" for the one that CreateTable uses
	setting string // a DSN parameter, or ""
}

var conversions = []conversion{
	{name: "latin1 column", column: "VARCHAR(255) CHARACTER SET latin1"},
	{name: "latin1 client", column: "VARCHAR(255) CHARACTER SET utf8mb4", setting: "charset=latin1"},
	{name: "latin1 connection", setting: "character_set_connection=latin1"},
}

// eachConversion runs test for each conversion and each MySQL configuration.
func eachConversion(t *testing.T, test func(t *testing.T, d database, c conversion)) {
	only(t, distlock.MySQL, func(t *testing.T, d database) {
		for _, c := range conversions {
			t.Run(c.name, func(t *testing.T) { test(t, d, c) })
		}
	})
}

// open returns a pool with c's setting and further DSN parameters, which override those of d.
func (c conversion) open(t *testing.T, d database, params ...string) *sql.DB {
	t.Helper()
	dsn, separator := d.dsn(t, ""), "?"
	if strings.Contains(dsn, "?") {
		separator = "&"
	}
	return d.openBy(t, dsn+separator+strings.Join(append(params, c.setting), "&"))
}

// guard returns a SQLGuard with a new table that has c's key column.
func (c conversion) guard(t *testing.T, d database) distlock.SQLGuard {
	t.Helper()
	db := d.open(t)
	g := d.guard(t, db)
	if c.column != "" {
		exec(t, db, "ALTER TABLE "+g.Table+" MODIFY `key` "+c.column+" NOT NULL")
	}
	return g
}

func TestTxAndAdmitRejectEachOthersStaleTokens(t *testing.T) {
	eachConversion(t, func(t *testing.T, d database, c conversion) {
		const key = "müller"
		ctx, locks, db, g := t.Context(), cluster(t), c.open(t, d), c.guard(t, d)
		first := lockOf(t, locks, key)
		wants(t, "Unlock", first.Unlock(ctx), nil)
		second := lockOf(t, locks, key)

		wants(t, "Tx", g.Tx(ctx, db, second, nothing), nil)
		wants(t, "Admit after a newer Tx", admitted(db, g, sql.LevelDefault, first.Fence(), key), distlock.ErrStaleFence)
		wants(t, "Admit", admitted(db, g, sql.LevelDefault, second.Fence()+1, key), nil)
		wants(t, "Tx after a newer Admit", g.Tx(ctx, db, second, nothing), distlock.ErrStaleFence)
	})
}

// Prune reads keys and sends them back, to delete their rows and to find the next batch. If that
// changed a key, Prune would skip rows, or find the same ones forever.
func TestPruneDeletesConvertedKeys(t *testing.T) {
	eachConversion(t, func(t *testing.T, d database, c conversion) {
		const perPool = 60 // more than one batch
		db, g := c.open(t, d), c.guard(t, d)
		pools := map[string]*sql.DB{
			"prepared":     c.open(t, d, "interpolateParams=false"),
			"interpolated": c.open(t, d, "interpolateParams=true"),
		}
		for name, pool := range pools {
			var keys []string
			for i := range perPool {
				keys = append(keys, fmt.Sprint("müller ", name, i))
			}
			wants(t, name, admitted(pool, g, sql.LevelDefault, 9, keys...), nil)
		}
		// No latin1 connection can represent this key.
		exec(t, d.open(t), "INSERT INTO "+g.Table+" (`key`, fence, admitted_at) VALUES (_binary'東京', 9, 1)")

		prune(t, db, g, 0, 2*perPool+1)
		if rows := number(t, db, "SELECT COUNT(*) FROM "+g.Table); rows != 1 {
			t.Errorf("got %d rows, want only the floor", rows)
		}
		for name, pool := range pools {
			wants(t, "a stale token, "+name, admitted(pool, g, sql.LevelDefault, 8, "müller "+name+"0"), distlock.ErrStaleFence)
		}
	})
}

// raiseAllRowsSQL returns the statement that the upgrade guide shows, for g's table.
func raiseAllRowsSQL(t *testing.T, g distlock.SQLGuard) string {
	t.Helper()
	page, err := os.ReadFile("../../../docs/upgrading.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## Non-ASCII keys on MySQL and MariaDB\n")
	_, block, _ := strings.Cut(section, "```sql\n")
	statement, _, found := strings.Cut(block, "```")
	if !found {
		t.Fatal("got no SQL from docs/upgrading.md, want the statement that raises all rows")
	}
	return strings.ReplaceAll(statement, "distlock_fences", g.Table)
}

func TestRaisingAllRowsProtectsKeysThatMove(t *testing.T) {
	eachConversion(t, func(t *testing.T, d database, c conversion) {
		prepared, interpolated := c.open(t, d, "interpolateParams=false"), c.open(t, d, "interpolateParams=true")
		type writer func(g distlock.SQLGuard, key string, fence distlock.Fence) error
		admitWith := func(db *sql.DB) writer {
			return func(g distlock.SQLGuard, key string, fence distlock.Fence) error {
				return admitted(db, g, sql.LevelDefault, fence, key)
			}
		}
		// Tx in v1.0.0-rc.3 sends keys as hexadecimal literals.
		releasedTx := func(g distlock.SQLGuard, key string, fence distlock.Fence) error {
			_, err := prepared.Exec(fmt.Sprintf("INSERT INTO %s (`key`, fence, admitted_at) VALUES (x'%x', %d, 1)"+
				" ON DUPLICATE KEY UPDATE fence = GREATEST(fence, VALUES(fence))", g.Table, key, fence))
			return err
		}
		for _, change := range []struct {
			name          string
			before, after writer
		}{
			{"upgrade", releasedTx, admitWith(prepared)},
			{"set interpolateParams", admitWith(prepared), admitWith(interpolated)},
			{"unset interpolateParams", admitWith(interpolated), admitWith(prepared)},
		} {
			t.Run(change.name, func(t *testing.T) {
				const toOldRow, toNewRow = "müller", "jürgen"
				g := c.guard(t, d)
				wants(t, "the last holder", change.before(g, toOldRow, 8), nil)
				wants(t, "the last holder", change.before(g, toNewRow, 9), nil)
				// This also shows that the key moves, and leaves a row with a low token.
				wants(t, "a stale token before the rows are raised", change.after(g, toOldRow, 5), nil)

				exec(t, d.open(t), raiseAllRowsSQL(t, g))
				wants(t, "a stale token in an old row", change.after(g, toOldRow, 7), distlock.ErrStaleFence)
				wants(t, "a stale token in a new row", change.after(g, toNewRow, 8), distlock.ErrStaleFence)
				wants(t, "the next holder", change.after(g, toOldRow, 10), nil)
				wants(t, "the next holder", change.after(g, toNewRow, 11), nil)
			})
		}
	})
}
