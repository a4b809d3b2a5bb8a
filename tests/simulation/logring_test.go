package simulation_test

import (
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/godistlock/distlock/internal/sim/simhost"
)

// logRing is the log of all members. A failed test prints it.
type logRing struct{ *simhost.Log }

type logLine struct {
	fmt.Stringer
	at     time.Duration
	member int // -1: the test
	record *slog.Record
}

func newLogRing() *logRing {
	if os.Getenv("DISTLOCK_LOG") == "debug" {
		return &logRing{simhost.NewLog(slog.LevelDebug)}
	}
	return &logRing{simhost.NewLog(slog.LevelInfo)}
}

func (r *logRing) add(member int, text string) { r.Add(member, text) }

// take returns the records since the last call of take.
func (r *logRing) take() (lines []logLine) {
	for _, l := range r.Take() {
		lines = append(lines, logLine{l, l.At, l.Member, l.Record})
	}
	return lines
}
