package simhost

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"
)

const maxLines = 4000 // lines that a Log keeps

// Log keeps the latest log lines of all processes, so that a failed test can print them.
type Log struct {
	began time.Time
	level slog.Level
	watch func(Line) // may be nil

	mu       sync.Mutex // guards the fields below
	lines    []Line     // a ring; line n is at n%maxLines
	count    int        // lines so far
	taken    int        // count at the last Take
	warnings io.Writer  // may be nil
}

// Line is either a process's log record or a message from the test.
type Line struct {
	At     time.Duration // since NewLog
	Member int           // -1: the test
	Record *slog.Record  // nil for a test message
	text   string
	attrs  []slog.Attr
}

// NewLog returns a Log that keeps records at or above the given level.
func NewLog(level slog.Level) *Log { return &Log{began: time.Now(), level: level} }

// Logger returns a logger for the given process.
func (g *Log) Logger(member int) *slog.Logger { return slog.New(&logHandler{log: g, member: member}) }

// Watch arranges for f to be called with every line, including records below the Log's level. Call
// it before using the Log.
func (g *Log) Watch(f func(Line)) { g.watch = f }

// CopyWarnings copies future warnings and errors to w. Pass nil to stop.
func (g *Log) CopyWarnings(w io.Writer) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.warnings = w
}

// Add logs a message from the test.
func (g *Log) Add(member int, text string) { g.put(Line{Member: member, text: text}) }

func (g *Log) put(l Line) {
	l.At = time.Since(g.began)
	if g.watch != nil {
		g.watch(l)
	}
	if l.Record != nil && l.Record.Level < g.level {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.count < maxLines {
		g.lines = append(g.lines, l)
	} else {
		g.lines[g.count%maxLines] = l
	}
	g.count++
	if g.warnings != nil && l.Record != nil && l.Record.Level >= slog.LevelWarn {
		fmt.Fprint(g.warnings, l.Stamped())
	}
}

// Take returns the lines since the last call of Take.
func (g *Log) Take() []Line {
	g.mu.Lock()
	defer g.mu.Unlock()
	lines := g.linesFromLocked(g.taken)
	g.taken = g.count
	return lines
}

func (g *Log) linesFromLocked(first int) (lines []Line) {
	for n := max(first, g.count-maxLines); n < g.count; n++ {
		lines = append(lines, g.lines[n%maxLines])
	}
	return lines
}

// String returns all retained lines, formatted by Line.Stamped.
func (g *Log) String() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	var b strings.Builder
	for _, l := range g.linesFromLocked(0) {
		b.WriteString(l.Stamped())
	}
	return b.String()
}

// Stamped returns the line prefixed with its time in seconds and its source.
func (l Line) Stamped() string {
	source := "test"
	if l.Member >= 0 {
		source = fmt.Sprintf("m%d", l.Member)
	}
	return fmt.Sprintf("%12.6f %-4s %s", l.At.Seconds(), source, l)
}

// String formats the record or message as one line.
func (l Line) String() string {
	if l.Record == nil {
		return l.text + "\n"
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s", l.Record.Level, l.Record.Message)
	for _, a := range slices.AppendSeq(slices.Clip(l.attrs), l.Record.Attrs) {
		fmt.Fprintf(&b, " %s=%v", a.Key, a.Value)
	}
	b.WriteByte('\n')
	return b.String()
}

// logHandler writes one process's records to a Log.
type logHandler struct {
	log    *Log
	member int
	attrs  []slog.Attr
}

func (h *logHandler) Enabled(_ context.Context, level slog.Level) bool {
	return level >= h.log.level || h.log.watch != nil
}

func (h *logHandler) Handle(_ context.Context, r slog.Record) error {
	r = r.Clone()
	h.log.put(Line{Member: h.member, Record: &r, attrs: h.attrs})
	return nil
}

func (h *logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &logHandler{h.log, h.member, slices.Concat(h.attrs, attrs)}
}

func (h *logHandler) WithGroup(string) slog.Handler { return h }
