package simulation_test

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/harness/fixture"
	"github.com/godistlock/distlock/internal/wire"
)

// This file has the promised events in which a cluster with a witness ends. Each limit counts from
// the first process that can act.

// afterSilence returns the limit of a takeover that must wait for W.
func (s *swarm) afterSilence() time.Duration {
	return s.longest.witnessTimeout + s.settings.ttl + takeoverSlack
}

// afterUnprovenEnd returns the limit of a takeover that only a Platform can hasten.
func (s *swarm) afterUnprovenEnd() time.Duration {
	if s.plan.hasPlatform() {
		return afterTerminationReports
	}
	return s.afterSilence()
}

// afterCleanEnd returns the limit for pods that start now, after all others have left.
func (s *swarm) afterCleanEnd() time.Duration {
	switch {
	case !s.plan.listsWhatRuns():
		return aMoment
	case s.deadBlockTheRollCall():
		return s.afterUnprovenEnd()
	case len(s.listed()) > 0:
		return withOldPodsInDNS
	}
	return afterARestart
}

func (s *swarm) crashMostVoters(step swarmStep) {
	s.crash(mostOf(step.rng, s.beginEvent(step)), randomDuration(step.rng, 10*time.Second))
	s.keepsPromise(s.replicas, afterARestart)
}

// restartTwoVoters is crashMostVoters with no time between the crash and the restart.
func (s *swarm) restartTwoVoters(step swarmStep) {
	voters, before := s.beginEvent(step), s.storedRecord().Takeovers
	s.crash(voters[:2], 0)
	s.keepsPromise(s.replicas, s.settings.ttl+restartSlack)
	if takeovers := s.storedRecord().Takeovers - before; takeovers != 1 {
		s.w.errorf("the restart has caused %d takeovers, want 1", takeovers)
	}
}

// restartBesideDeadMachine restarts one of two voters, when the record no longer names the third.
func (s *swarm) restartBesideDeadMachine(step swarmStep) {
	voters := s.beginEvent(step)
	dead := s.host(voters[0])
	dead.dead = true
	dead.staysListed.Store(true)
	s.rewire()
	s.deletePods(voters[:1], false)
	s.wait(deadVoterGoesWithin)
	s.crash(voters[1:2], 0)
	s.keepsPromise(s.replicas, afterARestart)
}

func (s *swarm) crashMostVotersInOutage(step swarmStep) {
	voters, rest := s.beginEvent(step), randomDuration(step.rng, 10*time.Second)
	s.setWitness(everyReplica, time.Second+rest, witnessIsDown, 0)
	s.crash(mostOf(step.rng, voters), time.Second)
	s.wait(rest)
	s.keepsPromise(s.replicas, afterAnOutage)
}

func (s *swarm) killMostVoters(step swarmStep) {
	s.killMachines(step.rng, s.beginEvent(step)[:2])
	s.keepsPromise(s.replicas, s.afterSilence())
}

// killCrowdedNode kills the node that has most voters, with all its pods.
func (s *swarm) killCrowdedNode(step swarmStep) {
	s.ageVoters()
	voters := s.beginEvent(step)
	node := s.host(voters[0]).machine
	if node != s.host(voters[1]).machine {
		node = s.host(voters[2]).machine
	}
	pods, _ := split(s.replicas, func(r *replica) bool { return s.host(r).machine == node })
	s.deadNodes = append(s.deadNodes, node)
	s.killMachines(step.rng, pods)
	s.keepsPromise(s.replicas, s.afterSilence())
}

// crashAll returns when all pods have restarted in place. That can take seconds, because the
// goroutines of a killed Join must end first.
func (s *swarm) crashAll() {
	s.crash(s.replicas, time.Second)
	s.actions.Wait()
}

// crashUntilATakeover restarts all pods in place. It returns in the moment of their takeover, or
// during the grace period that follows.
func (s *swarm) crashUntilATakeover(rng *rand.Rand) {
	was := s.storedRecord().Cluster
	s.crashAll()
	s.w.within(aMoment, "a takeover", func() bool { return s.storedRecord().Cluster != was })
	s.wait(oneOf(rng, 0, randomDuration(rng, 100*time.Millisecond), randomDuration(rng, 3*time.Second)))
}

func (s *swarm) crashInALoop(step swarmStep) {
	s.beginEvent(step)
	for range 3 {
		s.crashUntilATakeover(step.rng)
	}
	s.crashAll()
	s.keepsPromise(s.replicas, afterProofs)
	// The first takeover puts the fences up to W ahead, and the others must not add to that.
	lead := time.Until(time.UnixMicro(int64(s.checker.greatestFence())))
	if s.plan.hasLongTimeout() && lead > longWitnessTimeout {
		s.w.errorf("the fences are %s ahead of the clock", lead)
	}
}

// repairCrashLoop starts one new pod while the old ones wait for their next restart. The Deployment
// replaces those only when that pod is ready.
func (s *swarm) repairCrashLoop(step swarmStep) {
	s.beginEvent(step)
	s.crashUntilATakeover(step.rng)
	old := slices.Clone(s.replicas)
	for _, r := range old {
		s.background(r, func() { s.stop(r, false, 0) })
	}
	s.settle()
	s.keepsPromise([]*replica{s.addProcess(step.rng)}, s.afterUnprovenEnd())
	s.retire(old[0])
	for _, r := range old[1:] {
		s.renew(step.rng, r, false, 0)
	}
}

func (s *swarm) leaveWhileVotersRestart(step swarmStep) {
	leaders, followers := split(s.beginEvent(step), leads)
	standbys, _ := split(s.replicas, hasRole(distlock.Standby))
	s.later(time.Second, func() { s.renew(step.rng, standbys[0], true, 0) })
	s.crash(append(leaders, followers[0]), 20*time.Second) // it has left by then
	s.keepsPromise(s.replicas, afterProofs)
}

// renewSandboxes restarts two voters in new network namespaces, so the kernel proves nothing. They
// keep their names, and perhaps their addresses.
func (s *swarm) renewSandboxes(step swarmStep) {
	for _, r := range s.beginEvent(step)[:2] {
		down := randomDuration(step.rng, 3*time.Second)
		if s.plan.reusesAddresses {
			s.restartWith(r, false, down, func(*distlock.Config) { r.proof.NetNS += "+" })
		} else {
			s.replaceWith(r, s.create(step.rng, r.name, "", false), false, down)
		}
	}
	s.keepsPromise(s.replicas, s.afterUnprovenEnd())
}

// exitMostVoters kills voters that nothing replaces, as the end of a blue-green deployment does.
func (s *swarm) exitMostVoters(step swarmStep) {
	blue := mostOf(step.rng, s.beginEvent(step))
	s.deletePods(blue[:min(len(blue), len(s.replicas)-1)], false)
	s.keepsPromise(s.replicas, s.afterUnprovenEnd())
}

// deletePods stops some together and for good, and waits for that.
func (s *swarm) deletePods(some []*replica, graceful bool) {
	for _, r := range some {
		s.replicas, s.shrunk = without(s.replicas, r), true
		s.stopForGood(r, graceful, func() {})
	}
	s.settle()
}

// replaceAll stops all pods together, calls between, and starts as many new ones.
func (s *swarm) replaceAll(rng *rand.Rand, graceful bool, between func()) {
	old := s.replicas
	s.deletePods(old, graceful)
	s.wait(swarmPollEvery)
	between()
	for range old {
		s.addProcess(rng)
	}
}

func (s *swarm) deleteAllByForce(step swarmStep) {
	s.beginEvent(step)
	s.replaceAll(step.rng, false, func() {})
	s.keepsPromise(s.replicas, s.afterUnprovenEnd())
}

// redeploy also checks that a paused job stays paused.
func (s *swarm) redeploy(step swarmStep) {
	s.beginEvent(step)
	// The lock of a dead pod prevents a clean end until its session has expired.
	s.waitFor(servedWithin, func() bool { return time.Since(s.ledger.calmSince()) > s.settings.ttl+anElection })
	s.pauseAllJobs()
	var limit time.Duration
	s.replaceAll(step.rng, true, func() {
		if r := s.storedRecord(); !r.HasEnded() {
			s.w.errorf("a graceful stop has recorded no clean end: %+v", r)
		}
		limit = s.afterCleanEnd()
	})
	s.keepsPromise(s.replicas, limit)
	s.checkJobsArePaused()
	s.resumeJobs()
}

func (s *swarm) redeployBesideDeadPods(step swarmStep) {
	s.killVotersInTurn(step, 2)
	s.redeploy(step)
}

// redeployWithTheAccount is "kubectl delete -f", which deletes the pods' rights before they stop.
func (s *swarm) redeployWithTheAccount(step swarmStep) {
	s.beginEvent(step)
	s.witness.set(witnessIsDown, 0, everyReplica)
	s.replaceAll(step.rng, true, s.witness.heal)
	s.keepsPromise(s.replicas, s.afterUnprovenEnd())
}

// failATakeover lets new pods hear of a cluster from its last survivor. That one then dies, and so
// does the machine of a candidate that has just written the record.
func (s *swarm) failATakeover(step swarmStep) {
	survivors, _ := split(s.beginEvent(step), leads)
	for _, r := range without(s.replicas, survivors[0]) {
		s.renew(step.rng, r, false, 3*time.Second) // the survivor knows no leader by then
	}
	s.wait(3500 * time.Millisecond)
	s.deletePods(survivors, false)
	candidate := witness.Settings{
		Timeout: s.settings.configuredTimeout(), SessionTTL: s.settings.ttl,
		Server: witness.Server{Name: "candidate", Addr: survivors[0].cfg.Bind},
	}
	claim, err := witness.Claim{Cluster: wire.NewUUID(), Server: wire.NewUUID()}.Record(s.storedRecord(), candidate).Encode()
	s.w.succeeds(err)
	for swapped := false; !swapped; {
		_, version, err := s.witness.store.Load(s.ctx, fixture.DefaultGroup)
		s.w.succeeds(err)
		_, swapped, err = s.witness.store.Swap(s.ctx, fixture.DefaultGroup, version, claim)
		s.w.succeeds(err)
	}
	s.keepsPromise(s.replicas, candidate.Timeout+s.settings.ttl+takeoverSlack)
}
