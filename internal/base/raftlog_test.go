package base

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
)

// TestRaftLevels: Raft's own warnings are for debugging. An error is a rate-limited warning, unless
// it is about a call to another server.
func TestRaftLevels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sl, out := capture(slog.LevelInfo)
		l := NewRaftLog(sl, errors.New("has stopped"), errors.New("cannot go on"))
		l.Info("entering leader state")
		l.Warn("failed to contact", "server-id", "x")
		l.Error("failed to heartbeat to", "peer", "x")
		l.Error("failed to make requestVote RPC", "target", "x")
		// The follower gets a snapshot instead.
		l.Error("failed to get log", "index", 1, "error", errors.New("log not found"))
		l.Error("failed to commit logs", "error", errors.New("this member cannot go on: the disk is full"))
		if got := out(); got != "" {
			t.Errorf("logged: %s", got)
		}
		for range 200 { // logged after 0, 30 and 90 s
			l.With("a", 1).Error("failed to take snapshot", "error", "no space")
			time.Sleep(time.Second)
		}
		if got, want := out(), strings.Repeat("level=WARN msg=\"raft: failed to take snapshot"+raftAdvice+"\" a=1 error=\"no space\"\n", 3); got != want {
			t.Errorf("logged %q, want %q", got, want)
		}
		sl, out = capture(slog.LevelDebug)
		NewRaftLog(sl).Warn("failed to contact")
		if got, want := out(), "level=DEBUG msg=\"failed to contact\"\n"; got != want {
			t.Errorf("logged %q, want %q", got, want)
		}
	})
}

func TestRaftAttributes(t *testing.T) {
	sl, out := capture(slog.LevelDebug)
	NewRaftLog(sl).With("a", 1).Info("m", "b", errors.New("e"), "c", hclog.Fmt("%d-%s", 3, "x"), 5, time.Second, "odd")
	if got, want := out(), "level=DEBUG msg=m a=1 b=e c=3-x 5=1s EXTRA_VALUE_AT_END=odd\n"; got != want {
		t.Errorf("logged %q, want %q", got, want)
	}
}

func TestRaftIsTheSourceOfItsLines(t *testing.T) {
	var b bytes.Buffer
	NewRaftLog(slog.New(slog.NewTextHandler(&b, &slog.HandlerOptions{AddSource: true}))).Error("m")
	if !strings.Contains(b.String(), "raftlog_test.go") {
		t.Errorf("logged %q, want the caller as the source", &b)
	}
}

// formatCounter counts how often it is formatted.
type formatCounter int

func (c *formatCounter) String() string {
	*c++
	return "formatted"
}

func TestRaftFormatsNothingAtDisabledLevels(t *testing.T) {
	var formats formatCounter
	sl, out := capture(slog.LevelError)
	for _, l := range []hclog.Logger{NewRaftLog(sl), NewRaftLog(nil)} {
		for _, log := range []func(string, ...any){l.Debug, l.Info, l.Warn, l.Error} {
			log("m", "k", &formats, "f", hclog.Fmt("%s", &formats))
		}
	}
	if got := out(); formats != 0 || got != "" {
		t.Errorf("formatted %d values, and logged %q", formats, got)
	}
}

func TestRaftWritesOnlyToTheLogger(t *testing.T) {
	var stderr bytes.Buffer
	defer func(w io.Writer) { hclog.DefaultOutput = w }(hclog.DefaultOutput)
	hclog.DefaultOutput = &stderr
	sl, out := capture(slog.LevelDebug)
	NewRaftLog(sl).Error("m")
	if got := out(); got == "" || stderr.Len() > 0 {
		t.Errorf("the logger got %q, and hclog's own output %q", got, &stderr)
	}
}

// capture returns a logger, and a function that returns its new output without timestamps.
func capture(level slog.Level) (*slog.Logger, func() string) {
	var b bytes.Buffer
	h := slog.NewTextHandler(&b, &slog.HandlerOptions{Level: level, ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}})
	return slog.New(h), func() string { s := b.String(); b.Reset(); return s }
}
