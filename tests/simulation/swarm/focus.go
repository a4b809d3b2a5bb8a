//go:build long || slowbuild

package swarm

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/godistlock/distlock/tests/simulation/world"
)

// swarmFocus steers a plan toward the states in which one family of safety rules matters. Reaching
// such a state takes several coinciding choices, which is too rare with uniform sampling. Whatever
// the focus doesn't set stays random.
//
// Some focuses test more than safety and recovery. A guarantee such as "no lock is lost in a
// witness outage" only holds if nothing else fails, so those plans contain no other faults. Also,
// most plans use short timeouts, which would hide an unnecessary wait for the WitnessTimeout. Some
// focuses therefore use a recommended setup unchanged, inject one failure at a time, and check the
// recovery time that the manual promises.
type swarmFocus struct {
	name string
	// fleet adjusts the randomly generated fleet.
	fleet func(*Plan, *rand.Rand)
	steps func(*Plan, *rand.Rand)
}

var (
	onAnything = swarmFocus{"anything", (*Plan).mayLetTheLeaderChoose, (*Plan).drawAnySteps}

	// Leases matter when a holder is partitioned and the rest of the cluster can grant its key again.
	onLeases = swarmFocus{
		name: "leases",
		fleet: func(p *Plan, rng *rand.Rand) {
			p.Size, p.Voters, p.troubledStart = max(p.Size, 3), max(p.Voters, 3), false
			p.slowestClock = 1 / 1.2
			if world.OneIn(rng, 2) {
				p.Calls = []Call{world.OneOf(rng, callsNamed("Detached", "Detached", "Cooldown", "ForceUnlock", "Revoke", "TTL", "Adopt", "CheckFence")...)}
				p.CallEvery = 200 * time.Millisecond
			}
		},
		steps: func(p *Plan, rng *rand.Rand) {
			kinds := kindsNamed("partition", "slow down, then partition", "slow down, then partition", "cut in one direction", "overload")
			p.addSteps(rng, someOf(rng, 1, 3, kinds), []targets{aHolder, aHolder, aHolder, theLeader, anyOne},
				oneAtATime(2+rng.IntN(3), p.Settings.TTL+time.Second))
		},
	}

	// Logs can diverge when the leader changes while entries and snapshots are in flight.
	onLogs = swarmFocus{
		name: "the logs of Raft",
		fleet: func(p *Plan, rng *rand.Rand) {
			p.Size, p.Voters, p.troubledStart = max(p.Size, 3), max(p.Voters, 3), false
			p.snapshots, p.PlainMemory, p.Settings.witness = world.OneIn(rng, 2), false, false
			p.CallEvery = world.OneOf(rng, 100*time.Millisecond, 300*time.Millisecond)
		},
		steps: func(p *Plan, rng *rand.Rand) {
			kinds := slices.Concat(
				someOf(rng, 1, 2, p.fitting(kindsNamed("miss an election", "miss an election", "fall behind with slow snapshots"))),
				someOf(rng, 0, 2, p.fitting(kindsNamed("campaign", "isolate each", "cut in one direction", "kill", "slow writes", "cut the power during a write"))),
			)
			p.addSteps(rng, kinds, []targets{theLeader, anyOne, anyOne}, stepTiming{
				count: 6 + rng.IntN(10), gaps: []time.Duration{500 * time.Millisecond}, lengths: []time.Duration{time.Second, 3 * time.Second}, inTurn: !world.OneIn(rng, 3),
			})
		},
	}

	// As long as a majority of voters survives, the cluster must recover quickly from any number of
	// faults.
	onOverlappingFaults = swarmFocus{
		name: "overlapping faults",
		fleet: func(p *Plan, rng *rand.Rand) {
			p.Size, p.clients, p.Voters, p.troubledStart = world.OneOf(rng, 3, 5), 0, world.OneOf(rng, 3, 5), false
			p.Settings.witness, p.Settings.Durable, p.Settings.TTL = false, false, shortestSessionTTL
			p.snapshots, p.PlainMemory = true, false
			p.CallEvery = 200 * time.Millisecond
			p.Calls = append(p.Calls, Call{"Locks", (*Worker).readLocks})
			if world.OneIn(rng, 3) {
				p.Alongside = callHeavily
			}
			p.demands.servedWithin, p.demands.comparesLogs = world.RecoverWithin, true
		},
		steps: func(p *Plan, rng *rand.Rand) {
			p.Expect = max(p.Expect, p.Size/2+1) // a second cluster would disable the checks
			kinds := kindsNamed("isolate each", "cut single links", "cut one link in one direction", "cut in one direction", "miss an election",
				"delay", "lose packets", "break streams", "overload", "freeze the network", "pause", "slow reads", "slow snapshots")
			whom := []targets{theLeader, anyOne}
			timing := stepTiming{count: 3 + rng.IntN(4), gaps: []time.Duration{1500 * time.Millisecond}, lengths: []time.Duration{5 * time.Second}}
			p.addSteps(rng, kinds, whom, timing)
			crash := []stepKind{{name: "crash, if the cluster can spare a voter", do: (*Swarm).crashIfSpare}}
			for range 1 + rng.IntN(4) {
				p.addSteps(rng, crash, whom, stepTiming{count: 1, gaps: timing.lengths, lengths: []time.Duration{2 * time.Second}})
				p.addSteps(rng, kinds, whom, timing)
			}
		},
	}

	// The roll call matters when processes that have no cluster can't reach one that is still granting
	// locks.
	onRollCall = swarmFocus{
		name: "the roll call",
		fleet: func(p *Plan, rng *rand.Rand) {
			p.Size, p.clients, p.Voters, p.troubledStart = world.OneOf(rng, 2, 3, 3, 4), 0, world.OneOf(rng, 1, 3), false
			p.Settings.witness, p.Settings.Durable = false, false
		},
		steps: func(p *Plan, rng *rand.Rand) {
			kinds := p.fitting(kindsNamed("partition, while the others restart", "partition, while processes are added"))
			p.addSteps(rng, kinds, []targets{theLeader, everyOne}, oneAtATime(1, p.Settings.TTL+6*time.Second))
		},
	}

	// The witness record matters when one cluster succeeds another.
	onSuccessors = swarmFocus{
		name: "the successors of a cluster",
		fleet: func(p *Plan, rng *rand.Rand) {
			p.Settings.witness, p.wallsDiffer = true, !world.OneIn(rng, 3)
			p.mayLetTheLeaderChoose(rng)
		},
		steps: func(p *Plan, rng *rand.Rand) {
			kinds := kindsNamed("restart gracefully", "restart gracefully", "kill", "replace")
			p.addSteps(rng, someOf(rng, 1, 3, kinds), []targets{everyOne, everyOne, allButOne, allButHolder}, oneAtATime(1+rng.IntN(3), 2*time.Second))
		},
	}

	// The witness lease matters when a cluster keeps its majority but loses access to the witness.
	onTakeovers = swarmFocus{
		name: "takeovers",
		fleet: func(p *Plan, rng *rand.Rand) {
			p.Size, p.troubledStart = min(max(p.Size, 2), 4), false
			p.Settings.witness, p.Settings.Durable = true, p.Settings.Durable && world.OneIn(rng, 2)
			p.Settings.TTL = world.OneOf(rng, shortestSessionTTL, 5*time.Second) // 5 s outlasts startup
			// A slow clock uses up the lease's safety margin.
			if world.OneIn(rng, 2) {
				p.slowestClock = 1 / 1.2
			}
		},
		steps: func(p *Plan, rng *rand.Rand) {
			kinds := p.fitting(kindsNamed("partition from the witness too", "partition, with the old primary of the witness",
				"partition, while the others restart", "partition, while processes are added"))
			p.addSteps(rng, kinds, []targets{allButOne, allButOne, everyOne, theLeader},
				oneAtATime(1, p.Settings.witnessTimeout+p.Settings.TTL+2*time.Second))
		},
	}

	// The initial bootstrap is brief, so faults must be injected immediately to disrupt it.
	onFirstStart = swarmFocus{
		name: "the first start",
		fleet: func(p *Plan, rng *rand.Rand) {
			p.troubledStart, p.startsWithin = true, world.OneOf(rng, 10*time.Millisecond, 500*time.Millisecond)
		},
		steps: func(p *Plan, rng *rand.Rand) {
			kinds := p.fitting(kindsNamed("kill", "restart gracefully", "pause", "isolate each", "cut in one direction", "cut single links", "delay", "break streams"))
			p.addSteps(rng, someOf(rng, 1, 3, kinds), []targets{theLeader, anyOne, anySome}, stepTiming{
				count: 2 + rng.IntN(5), gaps: []time.Duration{20 * time.Millisecond, 300 * time.Millisecond}, lengths: []time.Duration{time.Second, 8 * time.Second},
			})
		},
	}

	// Reform is necessary after a majority of voters is permanently lost, but is a mistake during a
	// partition.
	onReform = swarmFocus{
		name: "Reform",
		fleet: func(p *Plan, rng *rand.Rand) {
			p.Size, p.troubledStart = max(p.Size, 3), false
			p.Settings.witness = p.Settings.witness && p.Settings.Durable
		},
		steps: func(p *Plan, rng *rand.Rand) {
			kinds := p.fitting(kindsNamed("lose with the disk", "kill machines for good", "call Reform during a partition", "switch machines off"))
			p.addSteps(rng, kinds, []targets{allButOne, allButOne, anySome}, oneAtATime(1+rng.IntN(2), 2*p.Settings.TTL))
		},
	}

	// During an update, processes with different settings run side by side.
	onUpdates = swarmFocus{
		name: "updates",
		fleet: func(p *Plan, rng *rand.Rand) {
			p.troubledStart, p.jobs = false, someOf(rng, 0, 1, swarmJobs)
			if world.OneIn(rng, 2) { // so that an update can add both
				p.Settings.witness, p.Settings.Durable = false, false
			}
		},
		steps: func(p *Plan, rng *rand.Rand) {
			updates := p.fitting(kindsNamed("add directories", "add the witness", "add the witness, and roll back", "update the timeouts, and roll back"))
			p.addSteps(rng, updates, []targets{anyOne}, oneAtATime(1, 2*time.Second))
			meanwhile := p.fitting(kindsNamed("kill", "partition", "pause", "scale up", "scale down", "pause a job", "trigger a job"))
			p.addSteps(rng, meanwhile, []targets{theLeader, anyOne}, stepTiming{
				count: rng.IntN(4), gaps: []time.Duration{2 * time.Second}, lengths: []time.Duration{4 * time.Second},
			})
		},
	}
)

func drawFocus(seed uint64, rng, extra *rand.Rand) swarmFocus {
	// Each group of focuses has its own random stream, so editing one list doesn't change the plans of
	// unrelated seeds.
	if own := rand.New(rand.NewPCG(seed, 4)); world.OneIn(own, 10) {
		return world.OneOf(own, onSingleRules...)
	}
	if own := rand.New(rand.NewPCG(seed, 5)); world.OneIn(own, 12) {
		return world.OneOf(own, onTicks, onTicks, onRetries, onMovingJobs)
	}
	if own := rand.New(rand.NewPCG(seed, 11)); world.OneIn(own, 50) {
		return onFaultyJobs
	}
	if own := rand.New(rand.NewPCG(seed, 12)); world.OneIn(own, 25) {
		return onPortedCode
	}
	if own := rand.New(rand.NewPCG(seed, 13)); world.OneIn(own, 50) {
		return onDNS
	}
	if own := rand.New(rand.NewPCG(seed, 23)); world.OneIn(own, 25) {
		return onADeletedRecord
	}
	if own := rand.New(rand.NewPCG(seed, 3)); world.OneIn(own, 9) {
		return world.OneOf(own, onIncidents, onIncidents, onIncidents, onIncidentsWithAWitness, onIncidentsWithAWitness,
			onOperations, onOperations, onOverlappingFaults, onClocksThatGoBack)
	}
	if world.OneIn(rng, 5) {
		return world.OneOf(rng, onKubernetes, onKubernetes, onKubernetes, onKubernetes,
			onALongTimeout, onADatabase, onFixedMachines, onFixedMachines)
	}
	if world.OneIn(rng, 5) {
		return world.OneOf(rng, onOutages, onOutages, onRestartsInPlace, onRestartsInPlace, onCopies, onCopies,
			onAddingTheWitness, onAddingTheWitness, onAddingTheWitness, onClockSteps, onRemovingDirectories)
	}
	if world.OneIn(rng, 3) {
		if world.OneIn(extra, 4) {
			return world.OneOf(extra, onBursts, onBursts, onTimers, onMovingVotes, onALowerTimeout)
		}
		return onAnything
	}
	return world.OneOf(rng, onLeases, onLogs, onRollCall, onSuccessors, onTakeovers, onFirstStart, onReform, onUpdates)
}

// oneAtATime returns the timing for count non-overlapping steps, each with a minimum duration of
// least.
func oneAtATime(count int, least time.Duration) stepTiming {
	return stepTiming{count: count, gaps: []time.Duration{2 * time.Second}, lengths: []time.Duration{least / 2}, least: least, inTurn: true}
}

func kindsNamed(names ...string) (kinds []stepKind) {
	all := slices.Concat(partitionFaults, otherFaults, diskFaults, witnessFaults, operatorActions, operatorMistakes)
	for _, name := range names {
		kinds = append(kinds, all[slices.IndexFunc(all, func(k stepKind) bool { return k.name == name })])
	}
	return kinds
}

func callsNamed(names ...string) (calls []Call) {
	for _, name := range names {
		calls = append(calls, swarmCalls[slices.IndexFunc(swarmCalls, func(c Call) bool { return c.Name == name })])
	}
	return calls
}
