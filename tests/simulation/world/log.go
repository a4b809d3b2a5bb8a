package world

import (
	"log/slog"
	"os"
	"testing"

	"github.com/godistlock/distlock/internal/harness/replay"
	"github.com/godistlock/distlock/internal/sim/simhost"
)

// Log is the log of all members. A failed test prints its latest lines.
//
// DISTLOCK_LOG prints the log of a test that passes too. Under exact replay it prints each line at
// once, so that neither the size of the ring nor a panic loses one.
type Log struct {
	*simhost.Log
	wanted bool
	level  slog.Level // the lowest that is printed
}

func newLogRing() *Log {
	r := &Log{wanted: os.Getenv("DISTLOCK_LOG") != "", level: slog.LevelInfo}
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
func (r *Log) printAtEnd(t *testing.T) {
	if isPrinted := replay.Exact && r.wanted; !isPrinted && (t.Failed() || r.wanted) {
		t.Logf("the log of the members:\n%s", r)
	}
}
