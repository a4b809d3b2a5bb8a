package gocronlock_test

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
)

// leftBehind counts the warnings about detached locks.
type leftBehind struct{ atomic.Int32 }

func (w *leftBehind) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "detached locks left behind") {
		w.Add(1)
	}
	return len(line), nil
}

// The gap is left to expire on purpose, and the application can't release it.
func TestLeaveDoesNotWarnAboutTheGap(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var warnings leftBehind
		f := newFleet(t, func(_ int, cfg *distlock.Config) { cfg.Logger = slog.New(slog.NewTextHandler(&warnings, nil)) })
		f.schedule(0, withLocker)
		f.wantRuns(1, []run{{1, 0}})
		check(t, f.clusters[0].Leave(context.Background()))
		if n := warnings.Load(); n != 0 {
			t.Errorf("Leave logged %d warnings about detached locks, want 0", n)
		}
	})
}
