package simulation_test

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/harness/fixture"
)

// This file has the changes of a setup with a witness, and the natural mistakes in them. A careful
// orchestrator makes them, so most of them must cost no lock.

// otherWitnessError is in the error of a process whose witness is not that of its cluster.
const otherWitnessError = "it is not the witness of the cluster"

var (
	// A process with a copy of the record would take it over, and the cluster would go on.
	onCopies = swarmFocus{
		name: "copies of the record",
		fleet: func(p *swarmPlan, rng *rand.Rand) {
			p.keepLocks()
			p.allowCarefulUpdates()
			p.settings.witness = true
		},
		steps: func(p *swarmPlan, rng *rand.Rand) {
			p.addSteps(rng, []stepKind{
				{name: "an update points to a copy of the witness", do: (*swarm).updateToCopy},
				{name: "a copy of the service starts", do: (*swarm).copyService},
			}, []targets{theLeader, anyOne}, oneAtATime(1+rng.IntN(2), time.Second))
		},
	}

	// The record has no power over a cluster that has not committed it, or has released it.
	onAddingTheWitness = swarmFocus{
		name: "adding the witness",
		fleet: func(p *swarmPlan, rng *rand.Rand) {
			p.keepLocks()
			p.allowCarefulUpdates()
			p.settings.witness = false
			p.keepsLocks = !oneIn(rng, 4) // the other plans have faults between the replacements
		},
		steps: func(p *swarmPlan, rng *rand.Rand) { p.addStep(rng, oneOf(rng, p.fitting(waysToAddTheWitness)...)) },
	}

	// W falls only after a calm time, and no longer lease may be left by then.
	onALowerTimeout = swarmFocus{
		name: "a lower WitnessTimeout",
		fleet: func(p *swarmPlan, _ *rand.Rand) {
			p.keepLocks()
			p.allowCarefulUpdates()
			p.settings.witness, p.settings.witnessTimeout = true, 8*time.Second
		},
		steps: func(p *swarmPlan, rng *rand.Rand) {
			p.addStep(rng, stepKind{name: "an update lowers WitnessTimeout", do: (*swarm).lowerTimeout})
		},
	}

	// The record of a durable cluster needs Reform, unless that cluster has stopped in order.
	onRemovingDirectories = swarmFocus{
		name: "removing DataDir",
		fleet: func(p *swarmPlan, rng *rand.Rand) {
			p.troubledStart, p.settings.witness, p.settings.durable = false, true, true
			p.platform = oneOf(rng, machines, statefulSet)
		},
		steps: func(p *swarmPlan, rng *rand.Rand) {
			p.addStep(rng, stepKind{name: "stop all processes, and remove DataDir", do: (*swarm).removeDirectories})
		},
	}
)

var addingTheWitnessWithoutPeers = stepKind{
	name: "add the witness, while Peers lists nothing", do: (*swarm).addWitnessWithoutPeers,
	fits: func(p swarmPlan) bool { return p.keepsLocks && p.listsWhatRuns() },
}

var waysToAddTheWitness = []stepKind{
	{name: "add the witness, roll back, and add it again", do: (*swarm).addWitnessTwice},
	addingTheWitnessWithoutPeers,
	{name: "add a witness that another service uses", do: (*swarm).addUsedWitness, fits: func(p swarmPlan) bool { return p.keepsLocks }},
}

// allowCarefulUpdates makes sure that the other processes keep the cluster while one is replaced.
func (p *swarmPlan) allowCarefulUpdates() {
	if p.platform == deployment {
		p.size = min(p.size, 4)
	} else {
		p.size = min(max(p.size, 3), 4)
	}
}

// copyWitness copies the present record into another store, as the dump of a database does.
func (s *swarm) copyWitness() *faultyWitness {
	copied := &faultyWitness{
		ctx: s.ctx, store: distlocktest.NewWitness(), swapped: s.noteSwap, replaced: s.records.checkCopy, rng: s.w.rngFor(0, -3),
	}
	record, _, err := s.witness.store.Load(s.ctx, fixture.DefaultGroup)
	if err == nil {
		_, _, err = copied.store.Swap(s.ctx, fixture.DefaultGroup, "", record)
	}
	if err != nil {
		s.w.fatalf("the copy of the record: %v", err)
	}
	return copied
}

// updateToCopy begins an update whose first process must stop. Then the operator undoes it.
func (s *swarm) updateToCopy(step swarmStep) {
	s.awaitCalm()
	s.change(func(next *swarmSettings) { next.copied = s.copyWitness() })
	r := s.choose(step)[0]
	r.problem.Store("")
	renewal := s.beginRenewal(step.rng, r)
	if oneIn(step.rng, 2) {
		s.cutOffBriefly(step.rng, renewal.next)
	}
	s.awaitRefusal(renewal.next)
	s.change(func(next *swarmSettings) { next.copied = nil })
	s.undoRenewal(step.rng, renewal)
}

// updateToReadOnlyAccount begins an update that must stall. Then the operator undoes it.
func (s *swarm) updateToReadOnlyAccount(step swarmStep) {
	old := s.beginEvent(step)
	s.change(func(next *swarmSettings) { next.readOnly = true })
	renewal := s.beginRenewal(step.rng, old[0])
	if s.waitFor(defaultTimeout+aMoment, renewal.next.isReady) {
		s.w.fatalf("an account that cannot write is in use: %s is ready", renewal.next.name)
	}
	s.keepsPromise(old, time.Second)
	s.change(func(next *swarmSettings) { next.readOnly = false })
	s.undoRenewal(step.rng, renewal)
}

// cutOffBriefly cuts a new process off until shortly before it could take its copy over. A longer
// time would break a condition, because nothing tells a copy from the record of a dead cluster.
func (s *swarm) cutOffBriefly(rng *rand.Rand, next *replica) {
	const poll = 25 * time.Millisecond
	cutOff := []*replica{next}
	// Its wait has begun with its start, which is less than four polls ago.
	margin := 4*poll + randomDuration(rng, 200*time.Millisecond)
	// On a machine, the old process must be able to leave first.
	fromTheStart := s.platform != machines && !oneIn(rng, 3)
	if fromTheStart {
		for next.present.Load() == nil {
			s.isolate(cutOff, 2*poll)
			s.wait(poll)
		}
		margin = 2 * poll // too short to join, so only the answers of the fleet prevent the takeover
	} else {
		s.settle()
	}
	lasts := s.settings.witnessTimeout - margin
	s.record("%s is cut off for %s", next.name, lasts)
	s.isolate(cutOff, lasts)
}

// awaitRefusal checks that each of some stops because it has a copy, and is never ready before.
func (s *swarm) awaitRefusal(some ...*replica) {
	var running []*replica
	if !s.waitFor(servedWithin, func() bool {
		if ready, _ := split(some, isInService); len(ready) > 0 {
			s.w.fatalf("a copy of the record is in use: %s is ready", names(ready))
		}
		_, running = split(some, advises(otherWitnessError))
		return len(running) == 0
	}) {
		s.explain(running)
		s.w.fatalf("a process with a copy of the record has not stopped within %s: %s", servedWithin, names(running))
	}
}

// createOutsider returns a replica of another service, which the fleet's discovery does not list.
func (s *swarm) createOutsider(rng *rand.Rand, service swarmService) *replica {
	r := s.createIn(service, rng, "", "", false)
	s.configuration(r)(&r.cfg)
	r.cfg.Peers, r.cfg.Discover, r.cfg.Expect = nil, nil, 0
	return r
}

// copyService starts a copy of some processes, with a copy of the record and the same secret. Only
// the record leads them to the fleet.
func (s *swarm) copyService(step swarmStep) {
	s.awaitCalm()
	copied := s.copyWitness()
	var copies []*replica
	var addrs []string
	for range 1 + step.rng.IntN(3) {
		r := s.createOutsider(step.rng, copiedService)
		r.cfg.Witness = faultyAccess{copied, r}
		s.host(r).sawOtherRecord.Store(true)
		copies, addrs = append(copies, r), append(addrs, r.cfg.Bind)
	}
	hasPeers := oneIn(step.rng, 2)
	s.record("%s are a copy of the service%s", names(copies), ifTrue(hasPeers, ", and list each other"))
	for _, r := range copies {
		if hasPeers {
			r.cfg.Discover = func(context.Context) ([]string, error) { return slices.Clone(addrs), nil }
		}
		s.start(r, randomDuration(step.rng, 500*time.Millisecond))
	}
	s.awaitRefusal(copies...)
	for _, r := range copies {
		s.stopForGood(r, true, func() {})
	}
}

// startOtherService starts a process that has the same Group and witness, but another secret.
func (s *swarm) startOtherService(rng *rand.Rand) *replica {
	r := s.createOutsider(rng, otherService)
	r.cfg.Secret, r.cfg.Insecure, r.cfg.DataDir = strings.Repeat("other", 8), false, ""
	s.giveWitness(s.host(r), &r.cfg, s.settings)
	s.record("%s belongs to another service with the same Group", r.name)
	s.start(r, 0)
	return r
}

// runOtherService runs another service for the length of step. It may get the record meanwhile.
func (s *swarm) runOtherService(step swarmStep) {
	r, graceful := s.startOtherService(step.rng), oneIn(step.rng, 2)
	s.later(step.lasts, func() { s.stopForGood(r, graceful, func() {}) })
}

// addWaitingService starts another service, and lets it see the fleet beat. It runs until the end,
// and must never get the record.
func (s *swarm) addWaitingService(step swarmStep) {
	s.startOtherService(step.rng)
	s.wait(s.beatEvery() + 2*time.Second)
}

// addUsedWitness adds the witness while the record belongs to another service. The fleet gets the
// record only if that service stops.
func (s *swarm) addUsedWitness(step swarmStep) {
	other := s.startOtherService(step.rng)
	s.awaitReady(append(slices.Clone(s.replicas), other)...)
	s.change(func(next *swarmSettings) { next.witness = true })
	s.rollOut(step.rng, s.replicas, func() {})
	expiry := s.settings.witnessTimeout + s.settings.ttl + 2*time.Second
	s.wait(randomDuration(step.rng, expiry))
	if !other.isReady() {
		s.w.fatalf("the other service has lost its record: %s", other.lastProblem())
	}
	s.stopForGood(other, oneIn(step.rng, 2), func() {})
	s.awaitWitnessed()
}

// awaitWitnessed fails the test unless the record comes to name the cluster of the fleet.
func (s *swarm) awaitWitnessed() {
	if !s.waitFor(servedWithin, func() bool {
		c := s.replicas[0].cluster()
		return c != nil && s.storedRecord().Cluster == clusterOf(c)
	}) {
		s.w.fatalf("the cluster does not add the witness: %+v", s.storedRecord())
	}
}

// addWitnessWithoutPeers removes Expect and the fleet's name in the update that adds the witness.
// The first new process finds nobody, and must not found a cluster beside the running one.
func (s *swarm) addWitnessWithoutPeers(step swarmStep) {
	s.awaitReady(s.replicas...)
	s.listsNothing.Store(true)
	s.change(func(next *swarmSettings) { next.witness, next.noExpect = true, true })
	renewal := s.beginRenewal(step.rng, s.pick(step.rng, 1)[0])
	s.wait(s.settings.witnessTimeout + s.settings.ttl + takeoverSlack)
	s.record("discovery lists the fleet again")
	s.listsNothing.Store(false)
	s.finishRenewal(renewal)
	s.rollOut(step.rng, without(s.replicas, renewal.next), func() {})
	s.awaitWitnessed()
}

// addWitnessTwice undoes the update that adds the witness, and makes it again. The first attempt
// may stop halfway.
func (s *swarm) addWitnessTwice(step swarmStep) {
	rng := step.rng
	between := func() {
		if !s.plan.keepsLocks && oneIn(rng, 3) {
			s.troubleRollout(step)
		}
	}
	s.awaitReady(s.replicas...)
	s.change(func(next *swarmSettings) { next.witness = true })
	count := len(s.replicas) - rng.IntN(4)/3
	updated := s.rollOut(rng, s.pick(rng, count), between)
	s.wait(randomDuration(rng, 3*time.Second))

	s.record("the update is rolled back")
	s.change(func(next *swarmSettings) { next.witness = false })
	s.rollOut(rng, updated, between)

	s.record("the second attempt begins")
	s.change(func(next *swarmSettings) { next.witness = true })
	s.rollOut(rng, s.replicas, between)
	s.awaitWitnessed()
}

// troubleRollout troubles the witness during the next replacement, or cuts a process off for long
// enough that it could take over. The partition ends before the next process leaves, because that
// one could otherwise not say goodbye.
func (s *swarm) troubleRollout(step swarmStep) {
	if oneIn(step.rng, 2) {
		step.whom, step.lasts = oneOf(step.rng, theLeader, everyOne), time.Millisecond+randomDuration(step.rng, s.settings.witnessTimeout)
		s.troubleWitness(s.beginFault(step), step, oneOf(step.rng, witnessTroubles...))
		return
	}
	step.whom, step.lasts = anyOne, s.settings.witnessTimeout+s.settings.ttl+2*time.Second
	s.partition(s.beginFault(step), step.lasts)
	s.wait(step.lasts)
	s.awaitRecovery()
	s.awaitReady(s.replicas...)
}

// lowerTimeout halves WitnessTimeout, and waits until the record has the new time.
func (s *swarm) lowerTimeout(step swarmStep) {
	s.awaitCalm()
	s.change(func(next *swarmSettings) { next.witnessTimeout /= 2 })
	s.rollOut(step.rng, s.replicas, func() {})
	if !s.waitFor(servedWithin, func() bool { return s.storedRecord().Timeout == s.settings.witnessTimeout }) {
		s.w.fatalf("W does not fall: %+v", s.storedRecord())
	}
}

// removeDirectories follows docs/upgrading.md: all processes stop, and start without a DataDir.
func (s *swarm) removeDirectories(step swarmStep) {
	s.awaitReady(s.replicas...)
	oneByOne := oneIn(step.rng, 2)
	for _, r := range s.pick(step.rng, len(s.replicas)) {
		s.record("%s stops", r.name)
		s.background(r, func() { r.end(true) })
		if oneByOne {
			s.settle()
		}
	}
	s.settle()
	s.change(func(next *swarmSettings) { next.durable = false })
	for _, r := range slices.Clone(s.replicas) {
		s.renew(step.rng, r, true, randomDuration(step.rng, time.Second))
	}
}

// removeWitness begins a rolling update that takes the witness out. Other steps may overlap.
func (s *swarm) removeWitness(step swarmStep) {
	s.checker.breaks(allHaveTheWitness)
	s.update(step, func(next *swarmSettings) { next.witness = false })
}
