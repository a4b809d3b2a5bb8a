package simulation_test

import (
	"fmt"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/harness/replay"
	"github.com/godistlock/distlock/internal/sim/simhost"
)

// logRing is the log of all members. A failed test prints its latest lines.
//
// DISTLOCK_LOG prints the log of a test that passes too. Under exact replay it prints each line at
// once, so that neither the size of the ring nor a panic loses one.
type logRing struct {
	*simhost.Log
	wanted bool
	level  slog.Level // the lowest that is printed
}

type logLine struct {
	fmt.Stringer
	at     time.Duration
	member int // -1: the test
	record *slog.Record
}

func newLogRing() *logRing {
	r := &logRing{wanted: os.Getenv("DISTLOCK_LOG") != "", level: slog.LevelInfo}
	if os.Getenv("DISTLOCK_LOG") == "debug" {
		r.level = slog.LevelDebug
	}
	if !replay.Exact {
		r.Log = simhost.NewLog(r.level)
		return r
	}
	// The members always write debug records. Otherwise printing those would change the run.
	r.Log = simhost.NewLog(slog.LevelInfo)
	r.Watch(func(l simhost.Line) {
		if r.wanted && (l.Record == nil || l.Record.Level >= r.level) {
			replay.Print(l.Stamped)
		}
	})
	return r
}

// printAtEnd prints the log if it is needed, and has not been printed line by line.
func (r *logRing) printAtEnd(t *testing.T) {
	if isPrinted := replay.Exact && r.wanted; !isPrinted && (t.Failed() || r.wanted) {
		t.Logf("the log of the members:\n%s", r)
	}
}

func (r *logRing) add(member int, text string) { r.Add(member, text) }

// take returns the records since the last call of take.
func (r *logRing) take() (lines []logLine) {
	for _, l := range r.Take() {
		lines = append(lines, logLine{l, l.At, l.Member, l.Record})
	}
	return lines
}
