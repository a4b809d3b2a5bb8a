package main

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// testSupport matches the packages that exist only for tests, and the variants that "go list -test"
// adds.
var testSupport = regexp.MustCompile(`/(internal/sim|internal/harness|tests)/|\.test\b`)

// libraryPackages selects the library from the lines that "go list" has printed.
func libraryPackages(list string) (packages []string) {
	for line := range strings.Lines(list) {
		if pkg := strings.TrimSpace(line); pkg != "" && !testSupport.MatchString(pkg) {
			packages = append(packages, pkg)
		}
	}
	return packages
}

// coverage merges the coverage profiles of runs.
type coverage struct {
	mu   sync.Mutex     // guards runs
	runs map[string]int // how many runs have reached each block
}

// add adds the profile of one run. Each line but the first is a block, followed by 0 or 1.
func (c *coverage) add(profile string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.runs == nil {
		c.runs = map[string]int{}
	}
	for line := range strings.Lines(profile) {
		if block, ok := strings.CutSuffix(line, " 1\n"); ok {
			c.runs[block]++
		} else if block, ok := strings.CutSuffix(line, " 0\n"); ok {
			c.runs[block] += 0 // lists the block
		}
	}
}

// save writes a profile for "go tool cover".
func (c *coverage) save(file string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	profile := []byte("mode: count\n")
	for _, block := range slices.Sorted(maps.Keys(c.runs)) {
		profile = fmt.Appendf(profile, "%s %d\n", block, c.runs[block])
	}
	return os.WriteFile(file, profile, 0o644)
}
