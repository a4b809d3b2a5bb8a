//go:build mattn

package sqltest

import (
	"path/filepath"
	"testing"

	"github.com/godistlock/distlock"
	_ "github.com/mattn/go-sqlite3" // the driver "sqlite3"
)

func TestMattnDriver(t *testing.T) {
	dsn := func(t testing.TB, busyTimeout string) string {
		return "file:" + filepath.Join(t.TempDir(), "test.db") + "?_busy_timeout=" + busyTimeout
	}
	checkDriver(t, database{name: "mattn", dialect: distlock.SQLite, driver: "sqlite3", dsn: dsn})
}
