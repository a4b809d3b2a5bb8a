//go:build unix

package cluster_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/testkit/fixture"
)

// Join rejects a world-writable DataDir and says how to fix it. It accepts a group-writable one and
// logs a warning.
func TestAccessToTheDataDir(t *testing.T) { virtual(t, testAccessToTheDataDir) }

func testAccessToTheDataDir(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	var log fixture.Log
	join := func(mode os.FileMode) error {
		t.Helper()
		if err := os.Chmod(dir, mode); err != nil {
			t.Fatal(err)
		}
		c, err := tryJoin(t, distlock.Config{Bind: freePorts(t, 1)[0], Expect: 1, DataDir: dir, Logger: log.Logger()})
		if err == nil {
			c.Close()
		}
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	err := join(0o777)
	if err == nil || !strings.Contains(err.Error(), "Config.DataDir") || !strings.Contains(err.Error(), "chmod 700 "+dir) {
		t.Errorf("Join with a world-writable DataDir: %v", err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left in the directory: %v, %v", left, err)
	}
	if strings.Contains(log.String(), "permissions of DataDir are too wide") {
		t.Errorf("a warning was logged for a rejected DataDir: %s", log.String())
	}
	if err := join(0o770); err != nil || !strings.Contains(log.String(), "permissions of DataDir are too wide") {
		t.Errorf("Join with a group-writable DataDir: %v\n%s", err, log.String())
	}
	files, err := filepath.Glob(filepath.Join(dir, "*"))
	if err != nil || len(files) < 3 {
		t.Fatalf("got files %v, %v, want at least 3", files, err)
	}
	for _, f := range files {
		if info, err := os.Stat(f); err != nil || info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has mode %#o, %v", f, info.Mode().Perm(), err)
		}
	}
}
