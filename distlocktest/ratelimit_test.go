package distlocktest_test

import (
	"log/slog"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

// keyWarnings fails its test for each log line that names the key.
type keyWarnings struct {
	t   *testing.T
	key string
}

func (w keyWarnings) Write(line []byte) (int, error) {
	if strings.Contains(string(line), w.key) {
		w.t.Errorf("got the warning %s, want none", line)
	}
	return len(line), nil
}

// docs/detached.md shows this rate limit. Its locks are dropped, expire and outlive their process
// on purpose, so none of that is worth a warning.
func TestRateLimitHoldsAcrossAShutdownWithoutAWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const key, limit, window = "vendor-api", 3, time.Minute
		witness := distlocktest.NewWitness()
		c := distlocktest.New(t, 3, func(_ int, cfg *distlock.Config) {
			cfg.Witness = witness
			cfg.Logger = slog.New(slog.NewTextHandler(keyWarnings{t, key}, &slog.HandlerOptions{Level: slog.LevelWarn}))
		})
		call := func(member int) time.Time {
			_, err := c.Member(member).Lock(within(t, 2*window), key, distlock.Limit(limit), distlock.Detached(window))
			wantErr(t, err, nil)
			runtime.GC() // lets the leak detector find the dropped lock
			return time.Now()
		}
		var calls []time.Time
		for range 2 * limit {
			calls = append(calls, call(0))
		}
		wantErr(t, c.Member(0).Leave(t.Context()), nil)
		for range limit {
			calls = append(calls, call(1))
		}
		for i := limit; i < len(calls); i++ {
			if got := calls[i].Sub(calls[i-limit]); got < window-time.Second || got > window+20*time.Second {
				t.Errorf("got %d calls in %v, want that to take about %v", limit+1, got, window)
			}
		}
	})
}
