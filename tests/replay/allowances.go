package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
)

// allowances has the seeds of the runs in which each allowance has applied. An allowance that was
// only offered has no seeds.
type allowances struct{ seeds map[string][]uint64 }

// add counts one run, whose reasons may repeat.
func (a *allowances) add(seed uint64, run result) {
	if a.seeds == nil {
		a.seeds = make(map[string][]uint64)
	}
	for _, reason := range run.offers {
		if _, known := a.seeds[reason]; !known {
			a.seeds[reason] = nil
		}
	}
	for _, reason := range slices.Compact(slices.Sorted(slices.Values(run.allowances))) {
		a.seeds[reason] = append(a.seeds[reason], seed)
	}
}

func (a *allowances) report(out io.Writer) {
	var used, unused string
	for _, reason := range slices.Sorted(maps.Keys(a.seeds)) {
		if seeds := a.seeds[reason]; len(seeds) > 0 {
			used += fmt.Sprintf("%6d  %s (first: seed %d)\n", len(seeds), reason, slices.Min(seeds))
		} else {
			unused += fmt.Sprintf("%6d  %s\n", 0, reason)
		}
	}
	if used != "" {
		fmt.Fprint(out, "\nRuns in which a check has let something pass:\n", used)
	}
	if unused != "" {
		fmt.Fprint(out, "\nExceptions that no run needed:\n", unused)
	}
}
