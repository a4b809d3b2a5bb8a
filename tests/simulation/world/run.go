package world

import (
	"fmt"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/testkit/fixture"
	"github.com/godistlock/distlock/internal/testkit/replay"
)

// Run runs f with one seed in the short tier, and with n consecutive seeds in the long tier.
func Run(t *testing.T, n int, f func(w *World)) {
	t.Helper()
	RunSeeds(t, seedsOfTier(t, n), f)
}

// RunSeeds runs f once per seed, each in its own bubble, in parallel with other tests.
func RunSeeds(t *testing.T, seeds []uint64, f func(w *World)) {
	t.Helper()
	if !fixture.Race { // race builds run on a single CPU
		t.Parallel()
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			t.Parallel()
			InBubble(t, seed, f)
		})
	}
}

// StuckAfter is how long a simulation may run on the normal runtime before we consider it stuck. It
// is measured in real time, because virtual time stops while a goroutine waits for a mutex.
const StuckAfter = 4 * time.Minute

// raceSlowdown extends the limits on real time under the race detector, which makes the same run
// many times slower.
const raceSlowdown = 5

// InBubble runs f once with the given seed, in a new synctest bubble. Most tests use [Run] instead.
func InBubble(t *testing.T, seed uint64, f func(w *World)) {
	t.Helper()
	InBubbleFor(t, seed, StuckAfter, f)
}

// InBubbleFor is InBubble with a custom limit on real time.
func InBubbleFor(t *testing.T, seed uint64, limit time.Duration, f func(w *World)) {
	t.Helper()
	if fixture.Race {
		limit *= raceSlowdown
	}
	run := replay.Begin(t)
	var w *World
	var simulated time.Duration
	defer func() {
		run.End(simulated, w.Net.Fingerprint())
		w.Logs.printAtEnd(t)
	}()
	bubble := virtualtime.Test
	if replay.Exact {
		// The deterministic runtime detects a stuck run immediately, so it needs no timer. It also has
		// its own garbage collector settings.
		bubble = synctest.Test
	} else {
		defer time.AfterFunc(limit, func() { panicWithStacks(t, seed) }).Stop()
	}
	bubble(t, func(t *testing.T) {
		w = newWorld(t, seed, run)
		defer func() { simulated = time.Since(w.Began) }()
		defer w.end()
		f(w)
	})
}

func panicWithStacks(t *testing.T, seed uint64) {
	buf := make([]byte, 16<<20)
	panic(fmt.Sprintf("seed %d is stuck; rerun: %s\n%s", seed, commandFor(t, seed), buf[:runtime.Stack(buf, true)]))
}

// end closes all members and checks for leaked sockets. Leaked goroutines are caught by synctest.
func (w *World) end() {
	w.Net.HealAll()
	for _, m := range w.Members {
		w.Net.Thaw(m.IP)
		if m.Joining != nil {
			m.Joining.Cancel()
			<-m.Joining.Done
		}
		if c := m.Cluster(); c != nil {
			_ = c.Close()
		}
		if open := w.Net.Open(m.IP); open != 0 {
			w.T.Errorf("%s leaves %d sockets open", m.Config.Name, open)
		}
	}
	if w.T.Failed() && !replay.Exact { // tests/replay prints its own instructions
		name, _ := strings.CutSuffix(w.T.Name(), fmt.Sprint("/seed=", w.Seed))
		w.T.Logf("rerun: %s\nlook for a failure that replays exactly: go run ./tests/replay sweep -time 5m -failfast -seed %d -run '^%s$'",
			w.Rerun(), w.Seed, strings.ReplaceAll(regexp.QuoteMeta(name), "'", "."))
	}
}

// Rerun returns the command that runs this simulation again on the normal runtime.
func (w *World) Rerun() string { return commandFor(w.T, w.Seed) }
