//go:build ncruces

package sqltest

import (
	"path/filepath"
	"testing"

	"github.com/godistlock/distlock"
	_ "github.com/ncruces/go-sqlite3/driver" // the driver "sqlite3"
)

func TestNcrucesDriver(t *testing.T) {
	dsn := func(t testing.TB, busyTimeout string) string {
		return "file:" + filepath.Join(t.TempDir(), "test.db") + "?_pragma=busy_timeout(" + busyTimeout + ")"
	}
	checkDriver(t, database{name: "ncruces", dialect: distlock.SQLite, driver: "sqlite3", dsn: dsn})
}
