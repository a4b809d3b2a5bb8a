package main

import (
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

// writeMachine describes the machine and the command line of the run.
func writeMachine(out io.Writer, folder string, args []string) {
	m := thisMachine(folder)
	fmt.Fprintf(out, "Measured on %s: %s, %d cores; %s; %s; data on %s.\n\n",
		time.Now().Format(time.DateOnly), m.cpu, runtime.NumCPU(), m.system, runtime.Version(), m.files)
	fmt.Fprintf(out, "    %s\n\n", strings.TrimSpace("go -C bench run . "+strings.Join(args, " ")))
	if m.files == "tmpfs" || m.files == "ramfs" {
		fmt.Fprintf(out, "**The data is in memory, so the durable rows measure no disk. Choose a directory on a disk with -dir.**\n\n")
	}
}

// machine describes the hardware and system that the results depend on.
type machine struct {
	cpu    string // model
	system string // kernel
	files  string // type of the file system
}

// writeTable writes rows as Markdown. The first row is the header.
func writeTable(out io.Writer, title string, rows [][]string) {
	fmt.Fprintf(out, "### %s\n\n", title)
	for i, row := range rows {
		fmt.Fprintf(out, "| %s |\n", strings.Join(row, " | "))
		if i == 0 {
			fmt.Fprintf(out, "|%s\n", strings.Repeat("---|", len(row)))
		}
	}
	fmt.Fprintln(out)
}

// short formats d with three significant digits.
func short(d time.Duration) string {
	switch {
	case d >= 10*time.Second:
		return fmt.Sprintf("%.1f s", d.Seconds())
	case d >= time.Second:
		return fmt.Sprintf("%.2f s", d.Seconds())
	case d >= time.Millisecond:
		return fmt.Sprintf("%.3g ms", float64(d)/1e6)
	}
	return fmt.Sprintf("%.3g µs", float64(d)/1e3)
}

// grouped formats n with thousands separators.
func grouped(n int64) string {
	s := strconv.FormatInt(n, 10)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// median returns the median of durations in any order.
func median(all []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(all))[len(all)/2]
}

func mkdir(path string) error { return os.MkdirAll(path, 0o700) }
