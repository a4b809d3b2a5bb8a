package simulation_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/bootstrap/advice"
)

// These tests check that an operator can call Reform wherever it is advised.

// restartWithoutTheLast shuts three durable voters down in turn, and restarts those with the given
// indexes. The first voter's log still has three voters, and the second's has only m2.
func (w *world) restartWithoutTheLast(hasWitness bool, indexes ...int) {
	store := distlocktest.NewWitness()
	w.add(3, onDisk, func(m *member) {
		if hasWitness {
			m.cfg.Witness = store
			m.cfg.Expect = 0
		}
	})
	w.startVoters(3)
	w.recovers(20 * time.Second)
	for _, m := range w.members {
		time.Sleep(3 * time.Second)
		w.leaveInTurn(m)
	}
	for _, i := range indexes {
		w.members[i].callStart()
	}
}

// reformByFile writes the file with which an operator confirms that the named processes are gone.
func (m *member) reformByFile(gone ...string) {
	m.w.succeeds(os.WriteFile(filepath.Join(m.cfg.DataDir, "reform"), []byte(strings.Join(gone, "\n")), 0o600))
}

func TestVirtualEverySurvivorOfAShutdownOffersReform(t *testing.T) {
	for _, hasWitness := range []bool{false, true} {
		for asked := range 2 {
			t.Run(fmt.Sprintf("m%d,witness=%t", asked, hasWitness), func(t *testing.T) {
				virtual(t, 3, func(w *world) {
					w.restartWithoutTheLast(hasWitness, 0, 1)
					w.members[asked].confirmsGone("m2")
					w.recovers(30 * time.Second)
				})
			})
		}
	}
}

// The dashboard of an isolated process without a vote refuses Reform, because the process is most
// likely partitioned. But it may be the only survivor.
func TestVirtualALoneStandbySaysHowToReform(t *testing.T) {
	virtual(t, 3, func(w *world) {
		w.restartWithoutTheLast(false, 1)
		standby := w.members[1]
		time.Sleep(advice.GoneAfter)
		if o := standby.awaitOverview(5*time.Second, "does not offer Reform.*file named reform"); o.Gone != nil {
			w.errorf("Gone = %q, want none", o.Gone)
		}
		standby.reformByFile("m0", "m2")
		w.recovers(30 * time.Second)
	})
}

func TestVirtualAClientThatKnowsNoVotersSaysHowToReform(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(4, onDisk, fourthIsClient)
		w.startVoters(3)
		w.recovers(20 * time.Second)
		for _, m := range w.members {
			m.crash()
		}
		client := w.members[3]
		client.cfg.NoVote = false
		client.callStart()
		client.awaitOverview(advice.GoneAfter+5*time.Second, "does not offer Reform.*file named reform")
		client.reformByFile("m0", "m1", "m2")
		w.recovers(30 * time.Second)
	})
}
