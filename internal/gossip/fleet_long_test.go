//go:build long

package gossip

import (
	"fmt"
	"os"
	"strconv"
	"testing"
)

// The cost for a client also stays low if every process is a seed. DISTLOCK_FLEET sets the number
// of processes.
func TestLongVirtualFleet(t *testing.T) {
	n := int(fromEnv(t, "DISTLOCK_FLEET", 40))
	if n < minFleet {
		t.Fatalf("DISTLOCK_FLEET is %d; want at least %d processes", n, minFleet)
	}
	for _, seeds := range []int{3, n} {
		t.Run(fmt.Sprintf("%d seeds", seeds), func(t *testing.T) { testFleet(t, n, seeds) })
	}
}

func TestLongListIsNeverStale(t *testing.T) {
	sweepList(t, fromEnv(t, "DISTLOCK_SEED", 0), max(fromEnv(t, "DISTLOCK_SEEDS", 0), 200))
}

// fromEnv returns the number in the environment variable name, or unset if there is none.
func fromEnv(t *testing.T, name string, unset uint64) uint64 {
	t.Helper()
	s := os.Getenv(name)
	if s == "" {
		return unset
	}
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		t.Fatalf("%s: got error %v, want an unsigned integer", name, err)
	}
	return n
}
