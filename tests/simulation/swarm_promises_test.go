package simulation_test

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/bootstrap/advice"
	"github.com/godistlock/distlock/internal/harness/fixture"
)

// This file plays single failures with exactly the recommended settings. Each event has the limit
// of docs/guarantees.md or a tighter one, so a needless wait for WitnessTimeout shows. faultLedger
// checks the lost locks.

// The limits of the events. A time that the manual gives as "about" gets 2 s more.
const (
	anElection              = 3 * time.Second
	aMoment                 = 5 * time.Second
	afterARestart           = 14 * time.Second
	afterAnOutage           = 15 * time.Second
	withOldPodsInDNS        = 22 * time.Second
	afterProofs             = fixture.DefaultSessionTTL + 3*time.Second
	afterTerminationReports = 25 * time.Second // the Platform knows that the servers have ended
	bridgedOutage           = 2 * time.Minute
	afterReform             = 12 * time.Second
)

var (
	onKubernetes   = focusOnSetup("the recommended setup on Kubernetes", (*swarmPlan).useKubernetesSetup)
	onALongTimeout = focusOnSetup("Kubernetes without a Platform", (*swarmPlan).useLongTimeoutSetup)
	onADatabase    = focusOnSetup("the recommended setup with a database", (*swarmPlan).useDatabaseSetup)

	onFixedMachines = swarmFocus{
		name: "the recommended setup on fixed machines",
		fleet: func(p *swarmPlan, _ *rand.Rand) {
			p.useSetup(machines, byList, swarmSettings{durable: true})
			p.size, p.expect = 3, fixture.DefaultExpect
		},
		steps: func(p *swarmPlan, rng *rand.Rand) {
			p.addSteps(rng, machineEvents, []targets{theLeader, anyOne}, oneAtATime(1+rng.IntN(2), time.Second))
		},
	}
)

// focusOnSetup returns the focus on a setup with a witness.
func focusOnSetup(name string, use func(*swarmPlan)) swarmFocus {
	return swarmFocus{
		name: name,
		fleet: func(p *swarmPlan, rng *rand.Rand) {
			use(p)
			p.size, p.jobs = oneOf(rng, 3, 3, 4, 5), someOf(rng, 0, 1, swarmJobs)
		},
		steps: func(p *swarmPlan, rng *rand.Rand) {
			p.expectChosenTimeout()
			events := p.fitting(shortWitnessEvents)
			p.addSteps(rng, events, []targets{theLeader, anyOne}, oneAtATime(rng.IntN(2), time.Second))
			if oneIn(rng, 2) {
				events = p.fitting(longWitnessEvents)
			}
			p.addSteps(rng, events, []targets{theLeader, anyOne}, oneAtATime(1, time.Second))
		},
	}
}

func (p *swarmPlan) useKubernetesSetup() {
	p.useSetup(deployment, byName, swarmSettings{witness: true, witnessTimeout: defaultTimeout, timeoutIsUnset: true, platform: true})
}

func (p *swarmPlan) useLongTimeoutSetup() {
	p.useSetup(deployment, byName, swarmSettings{witness: true, witnessTimeout: longWitnessTimeout})
}

func (p *swarmPlan) useDatabaseSetup() {
	p.useSetup(deployment, "", swarmSettings{witness: true, witnessTimeout: defaultTimeout, timeoutIsUnset: true})
}

// useSetup gives p a secret, sound machines in one region, and the default of each other setting.
func (p *swarmPlan) useSetup(on platform, discovery discoveryMethod, settings swarmSettings) {
	settings.ttl, settings.secret = fixture.DefaultSessionTTL, true
	p.platform, p.discovery, p.settings = on, discovery, settings
	p.voters, p.clients, p.isWholeSetup = 3, 0, true
	p.zones, p.snapshots, p.troubledStart = false, false, false
	p.slowestClock, p.wallsDiffer = 0, false
	p.latency = min(p.latency, 2*time.Millisecond)
	p.callEvery = 2 * time.Second
}

func hasStandbys(n int) func(swarmPlan) bool {
	return func(p swarmPlan) bool { return p.size-p.voters >= n }
}

func (p swarmPlan) hasLongTimeout() bool { return p.settings.witnessTimeout == longWitnessTimeout }

// replacesEndedServersSoon reports whether the end of servers on living machines costs seconds.
// Otherwise it costs as much as the death of their machines, which is expensive to play.
func (p swarmPlan) replacesEndedServersSoon() bool { return p.hasPlatform() || !p.hasLongTimeout() }

var shortWitnessEvents = []stepKind{
	{name: "a rolling update", do: (*swarm).updateAll},
	{name: "a process crashes", do: (*swarm).crashOne},
	{name: "a process is cut off", do: (*swarm).cutOffOne},
	{name: "a node with one voter dies", do: func(s *swarm, step swarmStep) { s.killVotersInTurn(step, 1) }},
	{name: "voters die a few seconds apart", fits: hasStandbys(2), do: func(s *swarm, step swarmStep) { s.killVotersInTurn(step, 2) }},
	{name: "most voters crash and restart", do: (*swarm).crashMostVoters},
	{name: "most voters crash and restart while the API server is down", do: (*swarm).crashMostVotersInOutage},
	{name: "all pods stop gracefully, and new ones start", do: (*swarm).redeploy},
}

// longWitnessEvents come last in a plan.
var longWitnessEvents = []stepKind{
	{name: "the API server is down for two minutes", fits: swarmPlan.hasLongTimeout, do: (*swarm).bridgeOutage},
	{name: "the API server is down for longer", do: (*swarm).outlastLease},
	{name: "most voters vanish", do: (*swarm).killMostVoters},
	{name: "all pods crash in a loop", do: (*swarm).crashInALoop},
	{name: "a standby leaves while most voters restart", fits: hasStandbys(1), do: (*swarm).leaveWhileVotersRestart},
	{name: "all pods stop and start beside two dead ones", fits: hasStandbys(2), do: (*swarm).redeployBesideDeadPods},
	{name: "the manifest is deleted and applied again", fits: swarmPlan.replacesEndedServersSoon, do: (*swarm).redeployWithTheAccount},
	{name: "all pods are deleted by force", fits: swarmPlan.replacesEndedServersSoon, do: (*swarm).deleteAllByForce},
	{name: "new pods repair a crash loop", fits: swarmPlan.replacesEndedServersSoon, do: (*swarm).repairCrashLoop},
	{name: "two voters get new sandboxes", fits: swarmPlan.replacesEndedServersSoon, do: (*swarm).renewSandboxes},
	{name: "most voters exit without Leave", fits: swarmPlan.replacesEndedServersSoon, do: (*swarm).exitMostVoters},
	{name: "a node with two voters dies", fits: swarmPlan.crowdsVoters, do: (*swarm).killCrowdedNode},
	{name: "a takeover fails", fits: swarmPlan.replacesEndedServersSoon, do: (*swarm).failATakeover},
	{name: "an update to an account that cannot write", do: (*swarm).updateToReadOnlyAccount},
}

var machineEvents = []stepKind{
	{name: "a rolling update", do: (*swarm).updateAll},
	{name: "a process crashes", do: (*swarm).crashOne},
	{name: "a process is cut off", do: (*swarm).cutOffOne},
	{name: "one disk is lost", do: (*swarm).loseOneDisk},
	{name: "most machines lose power", do: (*swarm).rebootMostVoters},
	{name: "two disks are lost", do: (*swarm).loseTwoDisks},
}

func hasRole(role distlock.Role) func(*replica) bool {
	return func(r *replica) bool {
		c := r.cluster()
		return c != nil && c.Status().Role == role
	}
}

// beginEvent waits until the last event has left no trace. It returns the voters, shuffled.
func (s *swarm) beginEvent(step swarmStep) (voters []*replica) {
	if !s.waitFor(time.Minute, func() bool {
		voters, _ = split(s.pick(step.rng, len(s.replicas)), hasRole(distlock.Voter))
		clients, _ := split(s.replicas, hasRole(distlock.Client))
		namesDeadServers := len(s.storedRecord().Servers) > len(s.replicas)
		const standbys = 2
		wantedClients := max(0, len(s.replicas)-s.plan.voters-standbys)
		return len(voters) == s.plan.voters && len(clients) == wantedClients && !namesDeadServers
	}) {
		s.explain(s.replicas)
		s.w.fatalf("the processes have not got their roles")
	}
	if s.settings.letsTheLeaderChoose() && s.plan.hasLongTimeout() {
		s.awaitLongTimeout()
	}
	s.awaitCalm()
	s.record("the event begins: %s", step.kind.name)
	voters, _ = split(s.pick(step.rng, len(s.replicas)), hasRole(distlock.Voter))
	return voters
}

// keepsPromise fails the test unless each of some has taken a lock within limit.
func (s *swarm) keepsPromise(some []*replica, limit time.Duration) {
	s.wait(time.Millisecond) // the actions in the background begin
	s.mustServe(some, limit, "docs/guarantees.md promises that")
}

func (s *swarm) updateAll(step swarmStep) {
	s.beginEvent(step)
	marks := s.records.marks.Load()
	s.rollOut(step.rng, s.replicas, func() { s.keepsPromise(s.replicas, time.Second) })
	if s.records.marks.Load() > marks {
		s.w.errorf("a server was marked as left, although a leader could remove it")
	}
}

func (s *swarm) crashOne(step swarmStep) {
	s.beginEvent(step)
	r := s.choose(step)[0]
	s.restartInPlace(r, false, randomDuration(step.rng, 10*time.Second))
	s.keepsPromise(without(s.replicas, r), anElection)
	s.settle()
}

func (s *swarm) cutOffOne(step swarmStep) {
	s.beginEvent(step)
	r, lasts := s.choose(step)[0], anElection+randomDuration(step.rng, 10*time.Second)
	s.isolate([]*replica{r}, lasts)
	s.keepsPromise(without(s.replicas, r), anElection)
	s.wait(lasts)
}

func (s *swarm) killVotersInTurn(step swarmStep, count int) {
	voters, survivors := s.beginEvent(step), slices.Clone(s.replicas)
	for _, r := range voters[:count] {
		next := time.Now().Add(aMoment)
		survivors = without(survivors, r)
		s.killMachines(step.rng, []*replica{r})
		s.keepsPromise(survivors, anElection)
		s.wait(time.Until(next))
	}
}

// crash kills some, and returns when they have restarted in place after down.
func (s *swarm) crash(some []*replica, down time.Duration) {
	s.record("%s crash, and restart after %s", names(some), down)
	for _, r := range some {
		s.restartInPlace(r, false, down)
	}
	s.wait(down + time.Millisecond)
}

func mostOf(rng *rand.Rand, voters []*replica) []*replica { return voters[rng.IntN(2):] }

func (s *swarm) bridgeOutage(step swarmStep) {
	s.beginEvent(step)
	s.setWitness(everyReplica, bridgedOutage, oneOf(step.rng, witnessIsDown, witnessHangs), 0)
	s.keepServing(s.replicas, time.Now().Add(bridgedOutage+2*s.beatEvery()))
}

func (s *swarm) outlastLease(step swarmStep) {
	s.beginEvent(step)
	lasts := s.settings.witnessTimeout/6*5 + randomDuration(step.rng, 20*time.Second)
	s.setWitness(everyReplica, lasts, witnessIsDown, 0)
	s.wait(lasts)
	s.keepsPromise(s.replicas, aMoment)
}

func (s *swarm) loseOneDisk(step swarmStep) {
	r := s.beginEvent(step)[0]
	s.restartEmpty(r)
	s.keepsPromise(without(s.replicas, r), anElection)
}

func (s *swarm) rebootMostVoters(step swarmStep) {
	some, down := mostOf(step.rng, s.beginEvent(step)), time.Second+randomDuration(step.rng, 20*time.Second)
	s.isolate(some, down)
	for _, r := range some {
		s.reboot(r, false, down)
	}
	s.wait(down)
	_, spared := split(s.replicas, func(r *replica) bool { return slices.Contains(some, r) })
	s.keepsPromise(spared, aMoment)
	s.keepsPromise(some, afterARestart)
}

func (s *swarm) loseTwoDisks(step swarmStep) {
	voters := s.beginEvent(step)
	s.restartEmpty(voters[1])
	s.restartEmpty(voters[2])
	s.wait(advice.GoneAfter)
	if !s.reform(voters[0]) {
		s.w.fatalf("Reform has failed")
	}
	s.keepsPromise(s.replicas, afterReform)
}
