package simulation_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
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
		w.loseLargeWrites()
	})
}

func (w *world) loseLargeWrites() {
	w.net.Tap(func(write simnet.Write) (int, simnet.Action) {
		if len(write.Data) > 600 {
			return 0, simnet.Lose
		}
		return 0, simnet.Deliver
	})
}

func TestVirtualAWrongMTUIsNamedInARunningCluster(t *testing.T) {
	virtual(t, 1, func(w *world) {
		w.add(3, func(m *member) { m.cfg.Secret, m.cfg.Insecure = fixture.Secret, false })
		w.startVoters(3)
		follower := w.others(w.leader())[0]
		w.loseLargeWrites()
		_, err := follower.cluster().Lock(w.until(45*time.Second), strings.Repeat("k", 1000))
		w.wantFailure("Lock", err, "MTU", distlock.ErrNoQuorum)
	})
}

// The first process has no Peers, and its default route leads into another network.
func TestVirtualAWrongAnnouncementOfTheLeaderIsNamed(t *testing.T) {
	virtual(t, 1, func(w *world) {
		first := w.newMember()
		first.cfg.Advertise = "10.88.0.1:7950"
		w.net.Isolate("10.88.0.1")
		w.start()
		second := w.newMember()
		second.cfg.Peers = []string{first.cfg.Bind}
		second.callStart()
		w.wantFailure("WaitReady", second.cluster().WaitReady(w.until(20*time.Second)), "the leader advertises 10.88.0.1", distlock.ErrNoQuorum)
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
