package swarm

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/godistlock/distlock/internal/harness/fixture"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// The rules of safety overlap, so a wrong one mostly hides behind the others. Each of these focuses
// leads to a state in which a promise rests on a single rule.
var onSingleRules = []swarmFocus{
	// The roll call passes with one silent address, and the lease at that address outlasts the start.
	{
		name: "the grace period",
		fleet: func(p *Plan, rng *rand.Rand) {
			p.useRollCallOfThree(rng)
			p.Settings.TTL = fixture.DefaultSessionTTL
		},
		steps: func(p *Plan, rng *rand.Rand) { p.addRestartWithout(rng, aHolder) },
	},
	// With one voter, one silent address can hide a cluster that grants.
	{
		name: "a silent only voter",
		fleet: func(p *Plan, rng *rand.Rand) {
			p.useRollCallOfThree(rng)
			p.Voters = 1
		},
		steps: func(p *Plan, rng *rand.Rand) { p.addRestartWithout(rng, theLeader) },
	},
	// A new pod has a new address, so the running cluster does not find it either.
	{
		name: "an empty list of peers",
		fleet: func(p *Plan, rng *rand.Rand) {
			p.useRollCallOfThree(rng)
			p.keepLocks()
			p.platform = world.Deployment
		},
		steps: func(p *Plan, rng *rand.Rand) { p.addStep(rng, addingTheWitnessWithoutPeers) },
	},
	// A pod that could not join in time has only the answers of the fleet to keep it from a takeover.
	{
		name: "a copy of the record that is overdue",
		fleet: func(p *Plan, rng *rand.Rand) {
			p.platform, p.Settings.Durable = world.Deployment, false
			onCopies.fleet(p, rng)
		},
		steps: func(p *Plan, rng *rand.Rand) {
			p.addStep(rng, stepKind{name: "an update points to a copy of the witness", do: (*Swarm).updateToCopy})
		},
	},
	// The margin of a lease covers a short delay, so only a long one shows from when it counts.
	{
		name: "late answers to renewals",
		fleet: func(p *Plan, rng *rand.Rand) {
			p.useRollCallOfThree(rng)
			p.Settings.TTL, p.slowestClock = shortestSessionTTL, 1/1.2
		},
		steps: func(p *Plan, rng *rand.Rand) {
			kind := stepKind{name: "slow down gradually, then partition", do: (*Swarm).slowDownGradually}
			p.addSteps(rng, []stepKind{kind}, []targets{aHolder}, oneAtATime(3, 4*p.Settings.TTL))
		},
	},
	// A deposed leader has an old state for less than a second, so only frequent reads see it.
	{
		name: "the reads of a deposed leader",
		fleet: func(p *Plan, rng *rand.Rand) {
			p.useRollCallOfThree(rng)
			p.Calls, p.CallEvery = callsNamed("TryLock"), 100*time.Millisecond
			p.Alongside = func(ctx context.Context, k *Worker) {
				k.call(ctx, callsNamed("CheckFence"), 100*time.Millisecond)
			}
		},
		steps: func(p *Plan, rng *rand.Rand) {
			p.addSteps(rng, kindsNamed("miss an election"), []targets{theLeader}, oneAtATime(5, time.Second))
		},
	},
	onOneVoter,
}

// useRollCallOfThree gives p three processes in memory, any two of which can found a cluster.
func (p *Plan) useRollCallOfThree(rng *rand.Rand) {
	p.Size, p.clients, p.Voters, p.Expect = 3, 0, 3, 2
	p.Settings.witness, p.Settings.Durable = false, false
	p.troubledStart, p.wallsDiffer = false, false
	p.discovery, p.isWholeSetup = world.OneOf(rng, ByName, ByDiscover), true
}

// addRestartWithout adds a step that cuts whom off, and restarts all other processes.
func (p *Plan) addRestartWithout(rng *rand.Rand, whom targets) {
	p.DNSLag = 0 // a lag would break a condition, which ends the checks
	p.addSteps(rng, kindsNamed("partition, while the others restart"), []targets{whom}, oneAtATime(1, p.Settings.TTL+6*time.Second))
}

// slowDownGradually is like slowDownThenPartition, but raises the delay in small steps. A sudden
// delay of that length would make the targets give up their links to the leader.
func (s *Swarm) slowDownGradually(step swarmStep) {
	const increases = 4
	some, ttl := s.beginFault(step), s.Settings.TTL
	slowFor := step.lasts / 2
	for i := range time.Duration(increases) {
		after := slowFor / increases * i
		s.Later(after, func() { s.delayTo(some, ttl/2/increases, step.lasts-after) })
	}
	s.Later(slowFor, func() { s.cutFrom(some, step.lasts-slowFor) })
}
