package simulation_test

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/fixture"
)

// Short timeouts hide a needless wait, and mixed faults can need several calls of Reform. So these
// plans have the default timeouts, no witness, and one operation at a time.
var onOperations = swarmFocus{
	name: "operations",
	fleet: func(p *swarmPlan, rng *rand.Rand) {
		p.size, p.clients, p.voters = oneOf(rng, 1, 2, 3, 3, 3, 3, 3, 4, 5, 5, 7, 9), 0, max(p.voters, 3)
		p.settings.witness, p.settings.ttl = false, fixture.DefaultSessionTTL
		p.troubledStart, p.wallsDiffer, p.snapshots = false, false, false
		p.callEvery = 4 * time.Second
		p.startsWithin = oneOf(rng, time.Second, time.Second, 20*time.Second)
		p.firstStart = oneOf(rng, nil, nil, (*swarm).startAllButOne, (*swarm).startWithOneName)
		p.demands.reformsOnce = true
	},
	steps: func(p *swarmPlan, rng *rand.Rand) {
		p.expect, p.dnsLag = max(p.expect, p.size/2+1), 0
		if p.platform == machines && !oneIn(rng, 3) {
			p.discovery, p.expect = byEditedList, p.size/2+1
		}
		timing := stepTiming{count: 1, gaps: []time.Duration{5 * time.Second}, lengths: []time.Duration{5 * time.Second}, inTurn: true}
		if oneIn(rng, 2) {
			p.addSteps(rng, p.fitting(fleetOperations), []targets{everyOne}, timing)
		} else {
			timing.count += rng.IntN(3)
		}
		if p.discovery == byEditedList {
			p.addSteps(rng, kindsNamed("scale up", "scale down"), []targets{anyOne, anySome}, oneAtATime(1, 5*time.Second))
		}
		timing.lengths = append(timing.lengths, oneOf(rng, 10*time.Second, 30*time.Second, time.Minute))
		kinds := kindsNamed("restart gracefully", "kill", "reboot", "replace", "scale up", "scale down", "add directories", "pause", "partition",
			"use the name of another process", "use another Group", "use another Secret")
		p.addSteps(rng, p.fitting(kinds), []targets{anyOne, anySome, everyOne}, timing)
	},
}

// fleetOperations need a cluster that works, so they come first in a plan.
var fleetOperations = []stepKind{
	{name: "give all processes another Group", do: func(s *swarm, step swarmStep) {
		for _, r := range s.choose(step) {
			s.misconfigure(r, step, func(cfg *distlock.Config) { cfg.Group = wrongGroup })
		}
	}},
	{name: "scale down to one process, and back", do: (*swarm).scaleToOneAndBack},
	{name: "update without a probe", do: (*swarm).updateWithoutProbe},
}

// startAllButOne never starts one of the listed processes, if Expect allows that.
func (s *swarm) startAllButOne() {
	if len(s.replicas) > s.expect {
		missing := s.pick(s.w.rng, 1)[0]
		s.record("%s does not start", missing.name)
		s.replicas = without(s.replicas, missing)
	}
	s.startAll()
}

// startWithOneName starts all processes with the name of the first, and then corrects the others.
func (s *swarm) startWithOneName() {
	name := s.replicas[0].name
	s.record("all processes start with the name %s", name)
	for _, r := range s.replicas {
		r.cfg.Name = name
		s.host(r).nameClashed.Store(true)
	}
	s.startAll()
	s.wait(s.plan.startsWithin + randomDuration(s.w.rng, 10*time.Second))
	for _, r := range s.replicas[1:] {
		s.restartWith(r, oneIn(s.w.rng, 2), 0, s.configuration(r))
	}
	s.settle()
}

// scaleToOneAndBack checks that a cluster goes on with fewer than Expect processes. The others then
// return with what their platform keeps, such as an outdated DataDir.
func (s *swarm) scaleToOneAndBack(step swarmStep) {
	s.awaitReady(s.replicas...)
	all, oneByOne := s.choose(step), oneIn(step.rng, 2)
	last, others := all[0], all[1:]
	for _, r := range others {
		s.background(r, func() { s.stop(r, true, 0) })
		if oneByOne {
			s.settle()
		}
	}
	s.settle()
	s.mustServe([]*replica{last}, servedWithin, "the others have left gracefully")
	if !s.durable && s.expect > 1 && oneIn(step.rng, 2) {
		last.problem.Store("")
		s.restartInPlace(last, false, 0)
		if !s.waitFor(fixture.DefaultJoinTimeout+aMoment, func() bool { return advises("(Expect)")(last) }) {
			s.w.fatalf("%s does not say that it waits for Expect processes: %s", last.name, last.lastProblem())
		}
	}
	for _, r := range others {
		s.renew(step.rng, r, true, randomDuration(step.rng, 2*time.Second))
	}
}

// updateWithoutProbe is a rolling update that does not wait until a process is ready. A Deployment
// starts each new pod before it stops an old one.
func (s *swarm) updateWithoutProbe(step swarmStep) {
	graceful := oneIn(step.rng, 2)
	s.record("an update without a probe begins (graceful: %v)", graceful)
	for _, r := range slices.Clone(s.replicas) {
		gap := randomDuration(step.rng, 3*time.Second)
		if s.platform == deployment {
			s.addProcess(step.rng)
			s.wait(gap)
			s.removeUnlessNeeded(r, graceful)
		} else {
			s.renew(step.rng, r, graceful, randomDuration(step.rng, 2*time.Second))
			s.wait(gap)
		}
	}
}
