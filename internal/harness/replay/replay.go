// Package replay is the in-test half of deterministic replay. The tests/replay command builds the
// test with a deterministic runtime and the replay build tag, and starts one process per run. This
// package seeds that runtime, numbers the injected faults, and reports back.
//
// On the standard runtime, a seed only controls the test's own random choices.
package replay

import (
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/harness/testseed"
)

// ListVariable names the environment variable under which tests report their names and do not run.
const ListVariable = "DISTLOCK_LIST"

// switchRates are the choices for the mean number of operations on mutexes and channels between two
// forced switches of the goroutine. Frequent switches find short races. Rare ones let a goroutine
// get far ahead of the one that was interrupted. 0 forces none.
var switchRates = []uint64{0, 2, 8, 32, 256}

// Run is one simulation.
type Run struct {
	omitted testseed.Numbers
	end     func()

	mu     sync.Mutex // guards faults
	faults int        // includes the omitted ones
}

// Begin prepares the run of t. Call it just before t enters its synctest bubble.
func Begin(t *testing.T) *Run {
	t.Helper()
	if Exact && os.Getenv(ListVariable) != "" {
		send(Event{Test: t.Name()})
		t.SkipNow()
	}
	// Tests with a fixed seed for their faults get new schedules too.
	schedule := rand.New(rand.NewPCG(testseed.First(t), testseed.Schedule(t)))
	end := seedRuntime(schedule.Uint64(), switchRates[schedule.IntN(len(switchRates))])
	return &Run{omitted: testseed.Omitted(t), end: end}
}

// Inject gives a fault the next number, and reports whether the caller must cause it. at is the
// virtual time since the beginning of the run.
func (r *Run) Inject(at time.Duration, text string) (number int, happens bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.faults++
	if r.omitted.Has(r.faults) {
		return r.faults, false
	}
	if Exact {
		send(Event{Fault: &Fault{Number: r.faults, At: at, Text: text}})
	}
	return r.faults, true
}

// Allow reports that a check has let something pass for this reason. A sweep counts the runs of
// each reason, so that an excuse which hides too much stands out.
func (r *Run) Allow(reason string) {
	if Exact {
		send(Event{Allowance: reason})
	}
}

// End reports the run's virtual time, and a hash of all its messages. Call it after the bubble.
func (r *Run) End(simulated time.Duration, messages uint64) {
	r.end()
	if Exact {
		steps, schedule := progress()
		send(Event{End: &Fingerprint{Simulated: simulated, Steps: steps, Schedule: schedule, Messages: messages}})
	}
}

// StopInterrupting lets each goroutine run until it blocks, for the rest of the run. A test needs
// that if it measures how calls share a message, because each interruption may split one.
func StopInterrupting() { stopInterrupting() }

// Print writes the result of text to standard output at once, so that a panic does not lose it. The
// run goes on exactly as it would without the call, unless text blocks.
func Print(text func() string) {
	aside(func() { fmt.Fprint(os.Stdout, text()) })
}
