package simulation_test

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/testhook"
)

// A second cluster can form if processes start while others are paused, slow, cut off or down. An
// incident is one such fault, together with what the operator does to the other processes
// meanwhile.

var (
	// Without a witness, only discovery and the roll call keep the clusters apart.
	onIncidents = swarmFocus{
		name: "incidents",
		fleet: func(p *swarmPlan, rng *rand.Rand) {
			p.size, p.wallsDiffer = oneOf(rng, 2, 3, 3, 3, 4, 5), false
			p.settings.witness, p.settings.ttl = false, shortestSessionTTL
			p.joinTimeout = 10 * time.Second
			p.demands.mergesInTime = true
		},
		steps: func(p *swarmPlan, rng *rand.Rand) {
			p.weakenDiscovery(rng)
			faults := kindsNamed("partition", "list only the processes that are ready")
			p.addIncidents(rng, faults, nil, oneOf(rng, time.Second, 6*time.Second))
		},
	}

	// With a witness, neither wrong Peers nor a needless Reform may give a key two holders.
	onIncidentsWithAWitness = swarmFocus{
		name: "incidents with a witness",
		fleet: func(p *swarmPlan, rng *rand.Rand) {
			p.settings.witness = !oneIn(rng, 5)
			if !p.hasWitness() {
				p.troubledStart, p.wallsDiffer = false, false
				p.allowCarefulUpdates()
			}
			p.demands.mergesInTime, p.demands.mergesFirst = true, true
			p.demands.servedWithin = p.settings.witnessTimeout + p.settings.ttl + takeoverSlack + oneClusterWithin
		},
		steps: func(p *swarmPlan, rng *rand.Rand) {
			if !p.hasWitness() {
				p.addStep(rng, stepKind{name: "add the witness, and rely on it", do: (*swarm).adoptWitness})
			}
			if p.discovery == "" && !p.isDurable() && oneIn(rng, 3) {
				p.discovery = byWrongPeers
			}
			faults := []stepKind{{name: "partition from the witness too", do: func(s *swarm, step swarmStep) { s.beginIsland(step) }}}
			actions := kindsNamed("trouble the witness", "lose with the disk", "scale down", "use Peers where nothing runs")
			// Most faults end near a takeover, or near the first grant after it.
			takeover := p.settings.witnessTimeout
			p.addIncidents(rng, faults, actions, oneOf(rng, 0, takeover, takeover+p.settings.ttl))
		},
	}
)

var scalingInIncidents = []stepKind{
	{name: "scale up for a while", fits: swarmPlan.canScale, do: (*swarm).scaleUpForAWhile},
	{name: "scale up with another Secret", fits: swarmPlan.canScale, do: func(s *swarm, step swarmStep) {
		for _, r := range s.addEnoughForACluster(step.rng, useWrongSecret) {
			s.correctLater(r, step.lasts)
		}
	}},
}

// weakenDiscovery makes discovery miss processes, in ways that the manual allows.
func (p *swarmPlan) weakenDiscovery(rng *rand.Rand) {
	p.hidesClients, p.unreliableLookups = true, true
	p.expect = max(p.expect, 1+rng.IntN(p.size))
	if p.discovery == byList && !oneIn(rng, 3) {
		p.discovery = bySeeds
	}
}

// addIncidents adds one or two incidents. It draws from the usual faults and actions, and from the
// given ones.
func (p *swarmPlan) addIncidents(rng *rand.Rand, faults, actions []stepKind, least time.Duration) {
	if oneIn(rng, 2) {
		faults = kindsNamed("pause", "delay", "cut in one direction", "kill", "switch machines off", "call Reform during a partition")
	}
	actions = slices.Concat(actions, scalingInIncidents, kindsNamed("kill", "restart gracefully", "replace", "scale up"))
	timing := stepTiming{gaps: []time.Duration{100 * time.Millisecond, time.Second}, lengths: []time.Duration{4 * time.Second}, least: least}
	for range oneOf(rng, 1, 1, 1, 2) {
		timing.count, timing.inTurn = 1, true
		p.addSteps(rng, p.fitting(faults), []targets{anyOne, anySome, allButOne, everyOne}, timing)
		timing.count, timing.inTurn = 1+rng.IntN(2), false
		p.addSteps(rng, p.fitting(actions), []targets{theOthers}, timing)
	}
}

// scaleUpForAWhile may remove the new processes before the fault ends. A cluster of theirs then
// never meets the other one.
func (s *swarm) scaleUpForAWhile(step swarmStep) {
	graceful := oneIn(step.rng, 2)
	for _, r := range s.addEnoughForACluster(step.rng) {
		s.later(step.lasts, func() {
			if slices.Contains(s.replicas, r) {
				s.removeUnlessNeeded(r, graceful)
			}
		})
	}
}

// adoptWitness adds the witness. Once all voters know of it, the run has the checks of a fleet that
// began with one.
func (s *swarm) adoptWitness(step swarmStep) {
	s.awaitReady(s.replicas...)
	s.change(func(next *swarmSettings) { next.witness, next.noExpect = true, true })
	s.rollOut(step.rng, s.replicas, func() {})
	s.awaitWitnessed()
	if !s.waitFor(servedWithin, func() bool { return !slices.ContainsFunc(s.replicas, ignoresWitness) }) {
		s.w.fatalf("a voter does not learn of the witness")
	}
	s.hasAdoptedWitness.Store(true)
}

// ignoresWitness reports whether r has not joined, or votes and does not know of the witness.
func ignoresWitness(r *replica) bool {
	c := r.cluster()
	return c == nil || c.Status().Role == distlock.Voter && !testhook.Inspect(c).Node.LocalRaft.Witnessed()
}

// reliesOnWitness reports whether the record decides which cluster may grant. All goroutines may
// call it.
func (s *swarm) reliesOnWitness() bool { return s.plan.hasWitness() || s.hasAdoptedWitness.Load() }
