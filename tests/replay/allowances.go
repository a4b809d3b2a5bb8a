package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
)

// allowances has the seeds of the runs in which each allowance has applied.
type allowances struct{ seeds map[string][]uint64 }

// add counts one run. reasons may repeat.
func (a *allowances) add(seed uint64, reasons []string) {
	if a.seeds == nil {
		a.seeds = make(map[string][]uint64)
	}
	for _, reason := range slices.Compact(slices.Sorted(slices.Values(reasons))) {
		a.seeds[reason] = append(a.seeds[reason], seed)
	}
}

func (a *allowances) report(out io.Writer) {
	if len(a.seeds) > 0 {
		fmt.Fprintln(out, "\nRuns in which a check has let something pass:")
	}
	for _, reason := range slices.Sorted(maps.Keys(a.seeds)) {
		fmt.Fprintf(out, "%6d  %s (first: seed %d)\n", len(a.seeds[reason]), reason, slices.Min(a.seeds[reason]))
	}
}
