//go:build long || slowbuild

package swarm

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/formation/advice"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// A process that responds to Reform's probe, but exits before it is notified, makes Reform fail
// with "try again". The operator's retry must restore service in the usual time.
func TestVirtualTheOperatorRetriesReform(t *testing.T) {
	exitDuringReform := func(s *Swarm, step swarmStep) {
		voters := s.beginEvent(step)
		survivor, near, far := voters[0], voters[1], voters[2]
		old := world.ClusterOf(survivor.Cluster())
		s.restartEmpty(near)
		s.restartEmpty(far)
		s.Wait(advice.GoneAfter / 2) // neither Join times out near this time

		// Both are notified together, so far's notification is in flight when near gets its own.
		s.delayTo([]*world.Replica{far}, 50*time.Millisecond, time.Second)
		s.Background(far, func() {
			for began := time.Now(); near.RunningNode().ClusterID() == old && time.Since(began) < time.Second; {
				time.Sleep(time.Millisecond)
			}
			s.Stop(far, false, time.Second)
			time.Sleep(time.Second)
			far.Run()
		})
		if !s.Reform(survivor) {
			s.World.Fatalf("Reform failed")
		}
		if !slices.ContainsFunc(s.Sequence, func(line string) bool { return strings.HasSuffix(line, "try again") }) {
			s.World.Errorf("the first Reform did not ask for a retry")
		}
		s.keepsPromise(s.Replicas, world.AfterReform)
	}
	focus := onFixedMachines
	focus.steps = func(p *Plan, rng *rand.Rand) {
		p.addStep(rng, stepKind{name: "a voter exits during Reform", do: exitDuringReform})
	}
	world.Run(t, 2, func(w *world.World) {
		p := drawPlanWith(focus, w.Seed)
		p.Settings.Secret = false // TLS is expensive
		playSwarm(w, p)
	})
}
