//go:build long || slowbuild

package swarm

import (
	"testing"

	"github.com/godistlock/distlock/tests/simulation/world"
)

// Few seeds of the swarm have one of these focuses, so each also has runs of its own.
func TestVirtualMissingRecords(t *testing.T) {
	for name, focus := range map[string]swarmFocus{"deleted": onADeletedRecord, "namesake": onANamesake} {
		t.Run(name, func(t *testing.T) {
			world.Run(t, 8, func(w *world.World) { playSwarm(w, drawPlanWith(focus, w.Seed)) })
		})
	}
}
