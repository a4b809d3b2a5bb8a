//go:build linux

package main

import (
	"fmt"
	"io"
	"math"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/version"
)

const conditions = `Each system has three servers and one load process, all on this machine. distlock uses a Secret (TLS);
etcd and Redis do not encrypt. The etcd client (concurrency.Mutex) talks to the leader. The
Redis client (redsync) has a connection for each caller, and the servers use "appendfsync always".
`

const handoffNote = `
A handoff is a grant to another caller than the previous holder. redsync has no queue: by default a
waiter retries after 50 to 250 ms, so the previous holder usually takes the key again.
`

// comparison divides a figure of a system by that of a baseline.
type comparison struct{ system, baseline *system }

func (c comparison) String() string { return c.system.name + " / " + c.baseline.name }

// describeSetup names the machine and the versions. It fails if Redis is missing.
func describeSetup() (string, error) {
	redis, err := versionOf("Redis", redisCommand())
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%s: %d cores, %s, etcd %s, %s", time.Now().Format(time.DateOnly),
		runtime.NumCPU(), runtime.Version(), version.Version, redis), nil
}

// versionOf returns the name of a server with its version.
func versionOf(name string, command []string) (string, error) {
	out, err := exec.Command(command[0], append(command[1:], "--version")...).Output()
	if err != nil {
		return "", fmt.Errorf("%w: install %s", err, name)
	}
	return fmt.Sprintf("%s %s", name, regexp.MustCompile(`[0-9.]+`).Find(out)), nil
}

// printReport prints the results of the loopback part as Markdown.
func printReport(out io.Writer, setup string, systems []*system, comparisons []comparison) {
	fmt.Fprintf(out, "\nMeasured on %s.\nFigures are medians of %d rounds of %v.\n\n", setup, *rounds, *measured)
	fmt.Fprint(out, conditions)

	printHead(out, "Pairs of Lock and Unlock per second, and median latency of Lock", cells("system", workloadName)...)
	for _, s := range systems {
		printRow(out, cells(s.name, func(w int) string { return number(s.pairs(w)) + " (" + number(s.latency(w)) + " ms)" })...)
	}

	printHead(out, "Ratios of pairs per second, with the lowest and the highest round", cells("ratio", workloadName)...)
	for _, c := range comparisons {
		printRow(out, cells(c.String(), c.ratio)...)
	}

	printHead(out, "One caller in a busy process", "system", "scheduling delay, ms", "median Lock, ms", "in delays", "a pair in delays, mean")
	for _, s := range systems {
		printRow(out, s.name,
			number(s.median(func(t turn) float64 { return t.busy.Delay })),
			number(s.median(func(t turn) float64 { return t.busy.Latency })),
			number(s.median(func(t turn) float64 { return t.busy.Latency / t.busy.Delay })),
			number(s.median(func(t turn) float64 { return 1000 / t.busy.Pairs / t.busy.Delay })))
	}

	printHead(out, "Handoffs and idle cost", "system", "one key, handoffs/s", "three idle servers, ms of CPU per second", "an idle client", "fsync of 4 KiB before the start, µs")
	for _, s := range systems {
		printRow(out, s.name,
			number(s.median(func(t turn) float64 { return t.results[oneKey].Handoffs })),
			number(s.median(func(t turn) float64 { return t.idle })),
			number(s.median(func(t turn) float64 { return t.client })),
			number(s.median(func(t turn) float64 { return t.fsync })))
	}
	fmt.Fprint(out, handoffNote)
}

// ratio compares the systems round by round, because the machine's speed may change during a run.
func (c comparison) ratio(w int) string {
	var ratios []float64
	for round, t := range c.system.turns {
		ratios = append(ratios, t.results[w].Pairs/c.baseline.turns[round].results[w].Pairs)
	}
	return withRange(median(ratios), ratios)
}

// withRange formats a figure with its lowest and its highest round.
func withRange(figure float64, rounds []float64) string {
	return fmt.Sprintf("%.2f (%.2f to %.2f)", figure, slices.Min(rounds), slices.Max(rounds))
}

func (s *system) pairs(w int) float64 {
	return s.median(func(t turn) float64 { return t.results[w].Pairs })
}

func (s *system) latency(w int) float64 {
	return s.median(func(t turn) float64 { return t.results[w].Latency })
}

// median returns the median of a figure over all rounds.
func (s *system) median(figure func(turn) float64) float64 {
	return median(each(s.turns, figure))
}

// each returns a figure of each item.
func each[Item, Figure any](items []Item, figure func(Item) Figure) (figures []Figure) {
	for _, item := range items {
		figures = append(figures, figure(item))
	}
	return figures
}

// median sorts the values and returns their median.
func median(values []float64) float64 {
	slices.Sort(values)
	return (values[(len(values)-1)/2] + values[len(values)/2]) / 2
}

func workloadName(w int) string { return workloads[w].String() }

// cells returns a label and one cell for each workload.
func cells(label string, cell func(w int) string) []string {
	row := []string{label}
	for w := range workloads {
		row = append(row, cell(w))
	}
	return row
}

func printHead(out io.Writer, title string, columns ...string) {
	fmt.Fprintf(out, "\n### %s\n\n", title)
	printRow(out, columns...)
	fmt.Fprintf(out, "|%s\n", strings.Repeat("---|", len(columns)))
}

func printRow(out io.Writer, row ...string) { fmt.Fprintf(out, "| %s |\n", strings.Join(row, " | ")) }

// number formats v like 0.47, 2.1, 850 or 12,923.
func number(v float64) string {
	if v < 10 {
		return fmt.Sprintf("%.2g", v)
	}
	text := strconv.Itoa(int(math.Round(v)))
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}
