// Package property runs property tests with seeds from package testseed. By default rapid picks a
// new seed on every run, so a change could fail because of an unrelated bug.
package property

import (
	"flag"
	"fmt"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"github.com/godistlock/distlock/internal/harness/testseed"
)

// seedFlag guards the flag -rapid.seed, which is the only way to give rapid a seed.
var seedFlag sync.Mutex

// Check calls rapid.Check once for each seed of the test's tier. The flag -rapid.seed, which a
// failure prints, replaces those seeds.
func Check(t *testing.T, property func(*rapid.T)) {
	t.Helper()
	seedFlag.Lock()
	defer seedFlag.Unlock()
	if flag.Lookup("rapid.seed").Value.String() != "0" {
		rapid.Check(t, property)
		return
	}
	defer setSeed(t, 0)
	for _, seed := range testseed.Sweep(t, 3) { // each has rapid's 100 cases
		// The cases of one check use the seeds that follow its first, and 0 means a random seed.
		setSeed(t, seed<<16|1)
		rapid.Check(t, property)
	}
}

func setSeed(t *testing.T, seed uint64) {
	t.Helper()
	if err := flag.Set("rapid.seed", fmt.Sprint(seed)); err != nil {
		t.Fatal(err)
	}
}
