package base

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestRaftLevels: Raft's own warnings are for debugging. An error is one warning a minute, unless
// it is about a call to another server.
func TestRaftLevels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sl, out := capture(slog.LevelInfo)
		l := NewRaftLog(sl, errors.New("cannot go on"))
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
		for range 120 { // two minutes
			l.With("a", 1).Error("failed to take snapshot", "error", "no space")
			time.Sleep(time.Second)
		}
		if got, want := out(), strings.Repeat("level=WARN msg=\"raft: failed to take snapshot\" a=1 error=\"no space\"\n", 2); got != want {
			t.Errorf("logged %q, want %q", got, want)
		}
		sl, out = capture(slog.LevelDebug)
		NewRaftLog(sl, nil).Warn("failed to contact")
		if got, want := out(), "level=DEBUG msg=\"failed to contact\"\n"; got != want {
			t.Errorf("logged %q, want %q", got, want)
		}
	})
}

func TestRepeats(t *testing.T) {
	var r Repeats
	var at []time.Duration
	start := time.Unix(1e9, 0)
	for d := time.Duration(0); d < time.Hour; d += time.Second {
		if r.Due(start.Add(d)) {
			at = append(at, d)
		}
	}
	want := []time.Duration{0, 30 * time.Second, 90 * time.Second, 210 * time.Second, 450 * time.Second, 930 * time.Second}
	if len(at) < len(want) || len(at) > 12 {
		t.Fatalf("logged at %v", at)
	}
	for i := range want {
		if at[i] != want[i] {
			t.Errorf("logged at %v, want %v", at, want)
		}
	}
	if !r.Due(start.Add(3*time.Hour)) || r.Due(start.Add(3*time.Hour+29*time.Second)) || !r.Due(start.Add(3*time.Hour+30*time.Second)) {
		t.Error("a condition that returns after hours is not new")
	}
}
