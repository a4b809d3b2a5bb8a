package distlocktest_test

import (
	"context"
	"log/slog"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

// forgottenLines receives the warnings about a forgotten Unlock.
type forgottenLines chan string

func (f forgottenLines) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "forgotten Unlock") {
		f <- string(line)
	}
	return len(line), nil
}

func (f forgottenLines) wantOne(t *testing.T, phrases ...string) {
	t.Helper()
	if len(f) != 1 {
		t.Fatalf("%d warnings, want one with %q", len(f), phrases)
	}
	line := <-f
	for _, phrase := range phrases {
		if !strings.Contains(line, phrase) {
			t.Errorf("%q is missing in %s", phrase, line)
		}
	}
}

func TestAForgottenUnlockGetsOneWarning(t *testing.T) {
	lines := make(forgottenLines, 100)
	logs := func(_ int, cfg *distlock.Config) { cfg.Logger = slog.New(slog.NewTextHandler(lines, nil)) }
	withThree(t, func(t *testing.T, c *distlocktest.Cluster) {
		m := c.Member(0)
		var many []*distlock.Lock // more than one search visits
		for range 1100 {
			held, err := m.Lock(t.Context(), "many", distlock.Shared())
			wantErr(t, err, nil)
			many = append(many, held)
		}
		defer runtime.KeepAlive(many)
		time.Sleep(5 * time.Second)
		lock(t, m, "dropped")

		// These locks are not forgotten.
		request, end := context.WithCancel(t.Context())
		outliving, err := m.TryLock(request, "outliving")
		wantErr(t, err, nil)
		working, err := m.Lock(request, "working")
		wantErr(t, err, nil)
		work := working.Context(t.Context())
		forLife, err := m.Lock(context.Background(), "for life")
		wantErr(t, err, nil)
		onlyDone, err := m.Lock(t.Context(), "only Done")
		wantErr(t, err, nil)
		onlyDone.Done()
		lock(t, m, "detached", distlock.Detached(time.Hour))
		lock(t, m, "expiring", distlock.TTL(time.Hour))
		lock(t, m, "passed on").Handle()
		go func() { _ = m.Do(t.Context(), "do", untilTheEnd) }()
		go func() {
			_ = m.RunSingleton(t.Context(), "job", func(ctx context.Context) error { return untilTheEnd(ctx, 0) })
		}()

		end()
		time.Sleep(10 * time.Second)
		runtime.GC()
		time.Sleep(40 * time.Second)
		lines.wantOne(t, "key=dropped", "dropped its last reference", `caller="distlocktest/helpers_test.go:`, " from distlocktest/forgotten_test.go:")
		time.Sleep(80 * time.Second)
		if len(lines) > 0 {
			t.Errorf("a second warning: %s", <-lines)
		}

		_, err = m.TryLock(work, "dropped")
		wantErr(t, err, distlock.ErrHeld)
		for _, held := range []*distlock.Lock{outliving, working, forLife} {
			wantErr(t, held.Unlock(t.Context()), nil)
		}
	}, logs)
}
