package simulation_test

import (
	"flag"
	"os"
	"testing"

	"github.com/godistlock/distlock/internal/harness/testseed"
)

// In this package the build tag alone selects the tier, because most tests belong to both. Package
// testseed goes by a test's name, so it would need a second function for each of them.

// TestMain leaves the TestVirtual functions out of the short tier, unless -run selects the tests.
// Together they take minutes, and only tests/replay gives each of them the same run every time.
func TestMain(m *testing.M) {
	flag.Parse()
	if !longTier && flag.Lookup("test.run").Value.String() == "" {
		skip := "^TestVirtual"
		if given := flag.Lookup("test.skip").Value.String(); given != "" {
			skip += "|" + given
		}
		flag.Set("test.skip", skip)
	}
	m.Run()
}

// onlyInLongTier begins a test that is too expensive for the short tier.
func onlyInLongTier(t *testing.T) {
	t.Helper()
	if !longTier {
		t.Skip("needs -tags long")
	}
}

func byTier[T any](short, long T) T {
	if longTier {
		return long
	}
	return short
}

// seedsOfTier returns one seed in the short tier and n in the long tier, unless DISTLOCK_SEEDS sets
// their number.
func seedsOfTier(t *testing.T, n int) []uint64 {
	t.Helper()
	if os.Getenv("DISTLOCK_SEEDS") != "" {
		return testseed.Sweep(t, n)
	}
	seeds := make([]uint64, byTier(1, n))
	for i := range seeds {
		seeds[i] = testseed.First(t) + uint64(i)
	}
	return seeds
}

// commandFor returns the shell command that runs only t, in this tier and with this seed.
func commandFor(t testing.TB, seed uint64) string {
	command := testseed.Command(t, seed, "./tests/simulation")
	if longTier && !testseed.Long(t) { // the command of a TestLong function has the tag already
		command += " -tags long"
	}
	return command
}
