//go:build long || slowbuild

package swarm

import (
	"testing"

	"github.com/godistlock/distlock/tests/simulation/world"
)

func TestVirtualSwarm(t *testing.T) {
	world.Run(t, 100, func(w *world.World) { playSwarm(w, drawSwarmPlan(w.Seed)) })
}

// Few seeds of the swarm have one of these focuses, so each also has runs of its own.
func TestVirtualJobsUnderFaults(t *testing.T) {
	t.Parallel()
	for name, focus := range map[string]swarmFocus{"ticks": onTicks, "retries": onRetries, "moves": onMovingJobs, "faulty": onFaultyJobs} {
		t.Run(name, func(t *testing.T) {
			world.Run(t, 4, func(w *world.World) { playSwarm(w, drawPlanWith(focus, w.Seed)) })
		})
	}
}

// Few seeds of the swarm have this focus either.
func TestVirtualPortedCode(t *testing.T) {
	world.Run(t, 8, func(w *world.World) { playSwarm(w, drawPlanWith(onPortedCode, w.Seed)) })
}

// Nor do many have this one.
func TestVirtualTroubledDNS(t *testing.T) {
	world.Run(t, 8, func(w *world.World) { playSwarm(w, drawPlanWith(onDNS, w.Seed)) })
}
