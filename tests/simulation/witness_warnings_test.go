package simulation_test

import (
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/tests/simulation/world"
)

// These tests check that the warnings about lost locks point to the witness if it has failed.

// wantWitnessBlamed checks that the log has the given warning, and whether every such warning
// mentions a witness failure and its error.
func wantWitnessBlamed(w *world.World, log []string, warning string, want bool) {
	w.T.Helper()
	found := false
	for _, line := range log {
		if !strings.Contains(line, warning) {
			continue
		}
		found = true
		saysSo, hasError := strings.Contains(line, "witness failure"), strings.Contains(line, world.ErrWitnessLine.Error())
		if saysSo != want || hasError != want {
			w.Errorf("got %q, want the witness failure and its error mentioned: %t", line, want)
		}
	}
	if !found {
		w.Errorf("the log lacks %q", warning)
	}
}

// takeLines removes and returns the lines that the members have logged.
func takeLines(w *world.World) (lines []string) {
	for _, l := range w.Logs.Take() {
		lines = append(lines, l.String())
	}
	return lines
}

// The running pods lose access to the witness, as if their ServiceAccount had been recreated. The
// new pod has access, and only knows of the failure from their leader.
func TestVirtualWarningsNameTheWitnessFailureBeforeThem(t *testing.T) {
	withWitness(t, func(w witnessed) {
		w.three()
		w.run(10*time.Second, w.pods(1, func(m *world.Member) { m.Config.NoVote = true })...)
		old := w.Running()
		for _, m := range old {
			defer m.Lock(m.Config.Name).Unlock(w.Until(time.Minute))
			m.WitnessLine().Cut.Store(true)
		}
		next := w.pods(1)[0]
		next.Start()
		time.Sleep(witnessedTimeout + witnessedTTL)
		for _, m := range old {
			m.Crash()
		}
		w.run(time.Minute, next)
		log := takeLines(w.World)
		wantWitnessBlamed(w.World, log, "session lost: ", true)
		wantWitnessBlamed(w.World, log, "takeover: ", true)
	})
}

func TestVirtualWarningsOmitAWitnessFailureLongAgo(t *testing.T) {
	withWitness(t, func(w witnessed) {
		voters := w.three()
		for _, m := range voters {
			m.WitnessLine().Cut.Store(true)
		}
		time.Sleep(2 * witnessedTimeout)
		for _, m := range voters {
			m.WitnessLine().Cut.Store(false)
		}
		time.Sleep(time.Minute)
		w.Logs.Take()

		held := voters[0].Lock("held")
		voters[1].Crash()
		voters[2].Crash()
		<-held.Done()
		w.run(time.Minute, voters[0])
		log := takeLines(w.World)
		wantWitnessBlamed(w.World, log, "session lost: ", false)
		wantWitnessBlamed(w.World, log, "takeover: ", false)
	})
}
