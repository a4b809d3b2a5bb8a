package proof

import (
	"os"
	"testing"

	"github.com/godistlock/distlock"
)

// Must ends the test if err is not nil.
func Must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Server returns the address in an environment variable. It skips the test if there is none.
func Server(t *testing.T, variable string) string {
	t.Helper()
	address := os.Getenv(variable)
	if address == "" {
		t.Skipf("%s is not set; use make recipes", variable)
	}
	return address
}

// Lock returns a lock of key in a new cluster.
func Lock(t *testing.T, key string) *distlock.Lock {
	lock, err := join(t).Lock(t.Context(), key)
	Must(t, err)
	return lock
}

func join(t *testing.T) *distlock.Cluster {
	cluster, err := distlock.Join(distlock.Config{Bind: "127.0.0.1:0"})
	Must(t, err)
	t.Cleanup(func() { cluster.Close() })
	return cluster
}
