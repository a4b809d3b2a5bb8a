//go:build linux

package main

import (
	"fmt"
	"io"
	"math"
	"slices"
)

const networkConditions = `Each server and the load process has a network namespace on this machine. Requests arrive at a fixed
rate, and each locks and unlocks a key. Both times are in ms, and count from the planned arrival:
"granted" until the work can begin, and "released" until the release is acknowledged. distlock
uses a Secret (TLS), and calls Do with Wait and Caller. The other systems do not encrypt.

Percentiles cover the requests of all rounds. Parentheses hold the lowest and the highest round.
CPU is processor time in ms per second. The delay line's includes the kernel's work to receive.
`

// printNetworkReport prints the results of the network part as Markdown.
func printNetworkReport(out io.Writer, setup string, systems []*system, comparisons []comparison) {
	fmt.Fprintf(out, "\nMeasured on %s, in %d rounds.\n\n", setup, *rounds)
	fmt.Fprint(out, networkConditions)
	for _, sc := range scenarios() {
		sc.print(out, systems, comparisons)
	}
	printHead(out, "Without load", "system", "fsync of 4 KiB before the start, µs")
	for _, s := range systems {
		printRow(out, s.name, number(s.median(func(t turn) float64 { return t.fsync })))
	}
}

func (sc scenario) print(out io.Writer, systems []*system, comparisons []comparison) {
	printHead(out, fmt.Sprintf("%s: %d requests", sc, *rounds*sc.measured().Count), "system",
		"granted: median", "p99", "released: median", "p99", "granted, in pings",
		"ping: median", "p99", "CPU: servers", "CPU: caller", "CPU: delay line")
	for _, s := range systems {
		if sc.appliesTo(s) {
			printRow(out, sc.row(s)...)
		}
	}
	if len(comparisons) > 0 {
		printHead(out, "Ratios at "+sc.String(), "lower is better", "granted: median", "released: median", "CPU of servers and caller")
	}
	for _, c := range comparisons {
		if sc.appliesTo(c.baseline) {
			printRow(out, c.String(), sc.ratio(c, series.medianGranted), sc.ratio(c, series.medianReleased), sc.ratio(c, series.cpu))
		}
	}
}

func (sc scenario) row(s *system) []string {
	all := sc.series(s)
	pings := slices.Concat(each(all, func(s sample) []float64 { return s.pings })...)
	row := []string{s.name}
	if shortfall := all.shortfall(sc.rate); shortfall != "" {
		row = append(row, shortfall, "", "", "", "")
	} else {
		row = append(row,
			withRange(all.medianGranted(), all.byRound(series.medianGranted)), p99Cell(all.granted()),
			withRange(all.medianReleased(), all.byRound(series.medianReleased)), p99Cell(all.released()),
			fmt.Sprintf("%.2f", all.medianGranted()/median(pings)))
	}
	return append(row, fmt.Sprintf("%.2f", median(pings)), fmt.Sprintf("%.2f", p99(pings)),
		number(median(each(all, func(s sample) float64 { return s.servers }))),
		number(median(each(all, func(s sample) float64 { return s.client }))),
		number(median(each(all, func(s sample) float64 { return s.line }))))
}

func (sc scenario) ratio(c comparison, figure func(series) float64) string {
	ours, theirs := sc.series(c.system), sc.series(c.baseline)
	if ours.shortfall(sc.rate) != "" || theirs.shortfall(sc.rate) != "" {
		return "rate not kept"
	}
	ratios := ours.byRound(figure)
	for round, baseline := range theirs.byRound(figure) {
		ratios[round] /= baseline
	}
	return withRange(figure(ours)/figure(theirs), ratios)
}

// series holds the samples of one system in one scenario, one for each round.
type series []sample

func (sc scenario) series(s *system) series {
	return each(s.turns, func(t turn) sample { return t.samples[sc] })
}

// shortfall describes the rounds that have missed the rate, or returns "". Their latency means
// nothing, because it grows with the length of the measurement.
func (all series) shortfall(rate int) string {
	missed := slices.DeleteFunc(slices.Clone(all), func(s sample) bool { return s.keptRate(rate) })
	if len(missed) == 0 {
		return ""
	}
	text := fmt.Sprintf("cannot keep the rate in %d of %d rounds: completes %s per second", len(missed), len(all),
		number(median(each(missed, func(s sample) float64 { return s.Completed }))))
	for _, s := range missed {
		if s.Failure != "" {
			return fmt.Sprintf("%s, and fails with %.100q", text, s.Failure)
		}
	}
	return text
}

func (all series) granted() []float64 {
	return slices.Concat(each(all, func(s sample) []float64 { return s.Granted })...)
}

func (all series) released() []float64 {
	return slices.Concat(each(all, func(s sample) []float64 { return s.Released })...)
}

func (all series) medianGranted() float64 { return median(all.granted()) }

func (all series) medianReleased() float64 { return median(all.released()) }

func (all series) cpu() float64 {
	return median(each(all, func(s sample) float64 { return s.servers + s.client }))
}

func (all series) byRound(figure func(series) float64) []float64 {
	return each(all, func(s sample) float64 { return figure(series{s}) })
}

// requestsForP99 leaves 20 requests above the 99th percentile. With fewer, one short stall sets it.
const requestsForP99 = 2000

func p99Cell(latencies []float64) string {
	if len(latencies) < requestsForP99 {
		return "too few requests"
	}
	return fmt.Sprintf("%.2f", p99(latencies))
}

// p99 sorts the values and returns their 99th percentile, by the nearest rank.
func p99(values []float64) float64 {
	slices.Sort(values)
	return values[int(math.Ceil(float64(99*len(values))/100))-1]
}
