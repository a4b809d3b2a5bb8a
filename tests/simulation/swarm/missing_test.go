//go:build long || slowbuild

package swarm

import (
	"testing"

	"github.com/godistlock/distlock/tests/simulation/world"
)

// Few seeds of the swarm have this focus, so it also has runs of its own.
func TestVirtualDeletedRecords(t *testing.T) {
	world.Run(t, 8, func(w *world.World) { playSwarm(w, drawPlanWith(onADeletedRecord, w.Seed)) })
}
