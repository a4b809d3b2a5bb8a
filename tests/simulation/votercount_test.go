package simulation_test

import (
	"testing"
	"time"

	"github.com/godistlock/distlock/distlocktest"
)

// A rolling update cannot change the number of voters, so each voter and standby warns. The steps
// under "Changing the number of voters" in docs/upgrading.md do change it.
func TestVirtualRaisingVotersNeedsANewCluster(t *testing.T) {
	for _, setup := range []struct {
		name                string
		durable, hasWitness bool
	}{
		{"memory", false, false},
		{"witness", false, true},
		{"disk", true, false},
		{"disk and witness", true, true},
	} {
		t.Run(setup.name, func(t *testing.T) {
			virtual(t, 2, func(w *world) {
				store := distlocktest.NewWitness()
				w.add(5, func(m *member) {
					if setup.durable {
						onDisk(m)
					}
					if setup.hasWitness {
						m.cfg.Witness = store
						m.cfg.Expect = 0
					}
				})
				w.startVoters(3)
				for _, m := range w.members {
					w.awaitRoles(time.Minute, 3, 2, 0)
					w.leaveInTurn(m)
					m.cfg.Voters = 5
					w.start()
					w.awaitRoles(time.Minute, 3, 2, 0)
					time.Sleep(5 * time.Second)
					if got := m.countWarnings("Config.Voters differs"); got != 1 {
						w.errorf("%s logged %d warnings about Voters, want 1", m.cfg.Name, got)
					}
				}
				first := w.members[0]
				before := first.lock("k")
				w.unlock(before)

				w.leaveInTurn(w.members...)
				for _, m := range w.members {
					if setup.durable {
						onDisk(m) // an empty directory
					}
					m.callStart()
				}
				if setup.durable && setup.hasWitness {
					first.confirmsGone("every missing process")
				}
				w.awaitRoles(time.Minute, 5, 0, 0)
				w.recovers(30 * time.Second)
				if got := first.lock("k").Fence(); got <= before.Fence() {
					w.errorf("the new cluster's token is %d, want more than %d", got, before.Fence())
				}
			})
		})
	}
}
