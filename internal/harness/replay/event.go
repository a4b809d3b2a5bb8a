package replay

import (
	"encoding/json"
	"fmt"
	"math/bits"
	"os"
	"strings"
	"time"
)

// Event is what a test tells the command tests/replay in one line of its output. One field is set.
type Event struct {
	Test      string       `json:",omitempty"` // the name of a test that is a simulation
	Fault     *Fault       `json:",omitempty"`
	Allowance string       `json:",omitempty"` // see Run.Allow
	End       *Fingerprint `json:",omitempty"`
}

// Fault is a random fault that a run has injected.
type Fault struct {
	Number int
	At     time.Duration
	Text   string
}

func (f Fault) String() string { return fmt.Sprintf("fault %d at %s: %s", f.Number, f.At, f.Text) }

// Fingerprint is equal for two runs only if they did the same.
type Fingerprint struct {
	Simulated time.Duration
	Steps     uint64 // how often a goroutine was resumed
	Schedule  uint64 // a hash of those steps
	Messages  uint64 // a hash of all that was sent
}

// Then returns the fingerprint of a test that enters another bubble after that of f. The steps and
// the schedule of next already include those of f.
func (f Fingerprint) Then(next Fingerprint) Fingerprint {
	next.Simulated += f.Simulated
	next.Messages ^= bits.RotateLeft64(f.Messages, 1)
	return next
}

func (f Fingerprint) String() string {
	return fmt.Sprintf("%s in %d steps, schedule %016x, messages %016x", f.Simulated, f.Steps, f.Schedule, f.Messages)
}

const eventPrefix = "replay: "

func send(e Event) {
	aside(func() {
		text, _ := json.Marshal(e) // all fields are numbers and strings
		fmt.Fprintf(os.Stdout, "%s%s\n", eventPrefix, text)
	})
}

// ParseEvent returns the event in a line of a test's output, if there is one.
func ParseEvent(line string) (e Event, ok bool) {
	text, ok := strings.CutPrefix(line, eventPrefix)
	if !ok {
		return e, false
	}
	err := json.Unmarshal([]byte(text), &e)
	return e, err == nil
}
