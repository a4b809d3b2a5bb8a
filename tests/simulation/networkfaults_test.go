package simulation_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/harness/fixture"
	"github.com/godistlock/distlock/internal/sim/simnet"
)

// inEachStart calls fault before all three processes start in different setups. A process that
// waits must then name word as the cause.
func inEachStart(t *testing.T, word string, fault func(w *world)) {
	setups := map[string]func(w *world){
		"first start": func(*world) {},
		"first start with a witness": func(w *world) {
			store := distlocktest.NewWitness()
			for _, m := range w.members {
				m.cfg.Witness, m.cfg.Expect = store, 0
			}
		},
		"restart from disk": func(w *world) {
			for _, m := range w.members {
				onDisk(m)
			}
			w.startVoters(3)
			for _, m := range w.members {
				m.crash()
			}
		},
	}
	for name, setUp := range setups {
		t.Run(name, func(t *testing.T) {
			virtual(t, 1, func(w *world) {
				w.add(3)
				setUp(w)
				fault(w)
				callStartOn(w.members...)
				time.Sleep(25 * time.Second)
				waiting := w.members[2]
				if waiting.cluster().Status().Ready { // with a witness, one process can grant alone
					waiting = w.members[1]
				}
				waiting.explains(word)
			})
		})
	}
}

func TestVirtualAWrongAnnouncementIsNamed(t *testing.T) {
	inEachStart(t, "set Advertise", func(w *world) {
		for _, m := range w.members {
			outside := fmt.Sprint("10.88.0.", m.i+1)
			m.cfg.Advertise = outside + ":7950"
			w.net.Isolate(outside)
		}
	})
}

func TestVirtualAWrongMTUIsNamed(t *testing.T) {
	inEachStart(t, "MTU", func(w *world) {
		for _, m := range w.members {
			m.cfg.Secret, m.cfg.Insecure = fixture.Secret, false
		}
		w.net.Tap(func(write simnet.Write) (int, simnet.Action) {
			if len(write.Data) > 600 {
				return 0, simnet.Lose
			}
			return 0, simnet.Deliver
		})
	})
}

func TestVirtualBlockedUDPIsAFinding(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3)
		w.startVoters(3)
		w.net.SetLosses(1)
		w.members[0].awaitOverview(time.Minute, "\nudp: ")
	})
}
