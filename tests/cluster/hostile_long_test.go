//go:build long

package cluster_test

import (
	"os"
	"strconv"
	"testing"
)

// DISTLOCK_HOSTILE_INPUT sets the number of payloads.
func TestLongHostileInput(t *testing.T) {
	testHostileInput(t, scale(t, "DISTLOCK_HOSTILE_INPUT", 4000))
}

// scale returns the positive number in an environment variable, or n if it is not set.
func scale(t *testing.T, variable string, n int) int {
	t.Helper()
	s := os.Getenv(variable)
	if s == "" {
		return n
	}
	n, err := strconv.Atoi(s)
	if err != nil || n < 1 {
		t.Fatalf("%s is %q; want a positive number", variable, s)
	}
	return n
}
