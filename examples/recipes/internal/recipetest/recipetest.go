// Package recipetest provides the helpers that the recipes' tests share.
package recipetest

import (
	"errors"
	"os"
	"testing"

	"github.com/godistlock/distlock"
	_ "github.com/godistlock/distlock/internal/testkit/fatalpanics" // a panic fails the test
)

// Must stops the test if err is not nil.
func Must(t *testing.T, err error) {
	t.Helper()
	WantErr(t, err, nil)
}

// WantErr stops the test unless got matches want.
func WantErr(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got error %v, want %v", got, want)
	}
}

// InEachProcess calls f concurrently for processes 0, 1 and 2. All three calls must succeed.
func InEachProcess(t *testing.T, f func(i int) error) {
	t.Helper()
	results := make(chan error)
	for i := range 3 {
		go func() { results <- f(i) }()
	}
	Must(t, errors.Join(<-results, <-results, <-results))
}

// Server returns the address in an environment variable. It skips the test if there is none.
func Server(t *testing.T, variable string) string {
	t.Helper()
	address := os.Getenv(variable)
	if address == "" {
		t.Skipf("%s is not set; see .ci/databases", variable)
	}
	return address
}

// Lock acquires key in a new cluster.
func Lock(t *testing.T, key string) *distlock.Lock {
	lock, err := Join(t).Lock(t.Context(), key)
	Must(t, err)
	return lock
}

// Join starts a single-process cluster on loopback, and closes it when the test finishes.
func Join(t *testing.T) *distlock.Cluster {
	cluster, err := distlock.Join(distlock.Config{Bind: "127.0.0.1:0", Expect: 1, Insecure: true, DataDir: t.TempDir()})
	Must(t, err)
	t.Cleanup(func() { cluster.Close() })
	return cluster
}
