package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// rowPeriod is how often the view looks for changes. Shards that move together share a row.
const rowPeriod = 50 * time.Millisecond

// view prints a table that grows by one row for each change. It uses no escape codes, so it looks
// the same in every terminal and in a log.
type view struct {
	shown string // the last row, without its time and tick
	ticks int    // the number of ticks at the last row
}

func (v *view) heading(text string) {
	fmt.Printf("\n%s\n    time  up     singleton  shards 0 to 11           cron tick (UTC)\n", text)
}

func (v *view) update(c *checker, elapsed time.Duration) {
	shards := make([]string, shardCount)
	for shard := range shards {
		shards[shard] = cmp.Or(c.runs[shardKey(shard)].process, ".")
	}
	up := strings.Join(slices.Sorted(maps.Keys(c.up)), " ")
	row := fmt.Sprintf("%-5s  %-9s  %s", up, cmp.Or(c.singleton(), "."), strings.Join(shards, " "))
	tick := ""
	if c.ticks > v.ticks {
		tick = fmt.Sprintf("  %s in %s", c.lastTick.Tick.Format(time.TimeOnly), c.lastTick.Process)
	}
	if row != v.shown || tick != "" {
		fmt.Printf("%6.1f s  %s%s\n", elapsed.Seconds(), row, tick)
	}
	v.shown = row
	v.ticks = c.ticks
}
