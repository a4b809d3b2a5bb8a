package simulation_test

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/harness/testhook"
)

// A vote moves within a few round trips, so only a fault that waits for that moment disturbs it.
var onMovingVotes = swarmFocus{
	name: "a vote that moves",
	fleet: func(p *swarmPlan, _ *rand.Rand) {
		p.useSturdyFleet()
		p.size, p.latency = 4, 15*time.Millisecond
		p.settings.durable = false // a durable voter keeps its vote for much longer
	},
	steps: func(p *swarmPlan, rng *rand.Rand) {
		p.addStep(rng, stepKind{name: "cut the leader off while a vote moves", do: (*swarm).cutOffWhileAVoteMoves})
	},
}

// cutOffWhileAVoteMoves lets a standby get the vote of a silent voter. Then nobody hears the leader
// any more. It must take no vote away now, because it cannot know which voters it will need.
func (s *swarm) cutOffWhileAVoteMoves(step swarmStep) {
	leaders, followers := split(s.beginEvent(step), leads)
	leader, silent := leaders[0], followers[0]
	lacksNewVoter := func(r *replica) bool {
		voters, _ := testhook.Inspect(r.cluster()).Node.LocalRaft.VoterSet()
		return len(voters) <= s.plan.voters
	}
	others := without(without(s.replicas, silent), leader)
	s.isolate([]*replica{silent}, aMoment+step.lasts)
	s.w.within(aMoment, "the standby gets a vote", func() bool { return !slices.ContainsFunc(others, lacksNewVoter) })
	// The answers that commit the new vote are on their way.
	s.cutWhere(step.lasts, func(from, _ *replica) bool { return from == leader })
	s.wait(step.lasts - time.Millisecond)
	// A voter that is ahead has stored an entry beyond that commit, which counts as an answer.
	oneIsAhead := others[0].raftServer().Raft.LastIndex() != others[1].raftServer().Raft.LastIndex()
	if lacksNewVoter(leader) && !oneIsAhead {
		s.w.errorf("a vote is taken although most voters do not answer: by %s", leader.name)
	}
}
