package main

import (
	"bytes"
	"context"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

// TestMain makes this binary a member when the test starts it as one.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == memberMode {
		runMember(os.Stdin, os.Stdout)
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// A short run prints the wanted number of rows under each title, with a figure in every cell.
func TestRunPrintsFullTablesAndLeavesNoFiles(t *testing.T) {
	want := map[string]int{
		"From SIGKILL of the leader to the next grant":     1 + 2,
		"A durable cluster restarts with 2,000 held locks": 1 + 1,
	}
	dir := t.TempDir()
	o, err := parse([]string{"-kills", "1", "-keys", "2000", "-dir", dir}, t.Output())
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	if err := run(ctx, o, &out, io.Discard); err != nil {
		t.Fatalf("%v; so far:\n%s", err, &out)
	}
	t.Logf("\n%s", &out)
	tables := map[string]int{} // rows of the table under each title
	title := ""
	for line := range strings.Lines(out.String()) {
		line = strings.TrimSpace(line)
		if after, ok := strings.CutPrefix(line, "### "); ok {
			title = after
		}
		if !strings.HasPrefix(line, "| ") {
			continue
		}
		tables[title]++
		if regexp.MustCompile(`\|\s*\||\| 0 \||NaN`).MatchString(line) {
			t.Errorf("a cell without a figure: %s", line)
		}
	}
	for title, rows := range want {
		if tables[title] != rows {
			t.Errorf("%q has %d rows, want %d", title, tables[title], rows)
		}
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

func TestBadFlagsAreRejected(t *testing.T) {
	for _, flags := range []string{
		"-parts speed", "-stores disk", "-strains none", "-kills 0", "now", "-keys 0",
	} {
		if _, err := parse(strings.Fields(flags), io.Discard); err == nil {
			t.Errorf("%q was accepted", flags)
		}
	}
}

// An interrupted run ends soon, and so do its members.
func TestInterruptedRunLeavesNoFiles(t *testing.T) {
	dir := t.TempDir()
	o, err := parse([]string{"-parts", "failover", "-kills", "1000", "-dir", dir}, t.Output())
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	progress := writerFunc(func(p []byte) (int, error) { // the first note comes after the first kill
		cancel()
		return len(p), nil
	})
	if err := run(ctx, o, io.Discard, progress); err == nil {
		t.Error("no error")
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func TestFigures(t *testing.T) {
	var all []time.Duration
	for i := range 100 {
		all = append(all, time.Duration(100-i)*time.Millisecond)
	}
	for _, c := range []struct{ got, want string }{
		{short(median(all)), "51 ms"},
		{short(3), "0.003 µs"},
		{short(1234 * time.Millisecond), "1.23 s"},
		{short(45678 * time.Millisecond), "45.7 s"},
		{short(123456 * time.Nanosecond), "123 µs"},
		{grouped(7), "7"},
		{grouped(1234567), "1,234,567"},
	} {
		if c.got != c.want {
			t.Errorf("%q, want %q", c.got, c.want)
		}
	}
}
