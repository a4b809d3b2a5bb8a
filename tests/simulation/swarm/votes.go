package swarm

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/harness/testhook"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// A vote moves within a few round trips, so only a fault that waits for that moment disturbs it.
var onMovingVotes = swarmFocus{
	name: "a vote that moves",
	fleet: func(p *Plan, _ *rand.Rand) {
		p.useSturdyFleet()
		p.Size, p.Latency = 4, 15*time.Millisecond
		p.Settings.Durable = false // a durable voter keeps its vote for much longer
	},
	steps: func(p *Plan, rng *rand.Rand) {
		p.addStep(rng, stepKind{name: "cut the leader off while a vote moves", do: (*Swarm).cutOffWhileAVoteMoves})
	},
}

// cutOffWhileAVoteMoves lets a standby get the vote of a silent voter. Then nobody hears the leader
// any more. It must take no vote away now, because it cannot know which voters it will need.
func (s *Swarm) cutOffWhileAVoteMoves(step swarmStep) {
	leaders, followers := Split(s.beginEvent(step), Leads)
	leader, silent := leaders[0], followers[0]
	lacksNewVoter := func(r *world.Replica) bool {
		voters, _ := testhook.Inspect(r.Cluster()).Node.LocalRaft.VoterSet()
		return len(voters) <= s.Plan.Voters
	}
	others := world.Without(world.Without(s.Replicas, silent), leader)
	s.isolate([]*world.Replica{silent}, world.AMoment+step.lasts)
	s.World.Within(world.AMoment, "the standby gets a vote", func() bool { return !slices.ContainsFunc(others, lacksNewVoter) })
	// The answers that commit the new vote are on their way.
	s.CutWhere(step.lasts, func(from, _ *world.Replica) bool { return from == leader })
	s.Wait(step.lasts - time.Millisecond)
	// A voter that is ahead has stored an entry beyond that commit, which counts as an answer.
	oneIsAhead := others[0].RaftServer().Raft.LastIndex() != others[1].RaftServer().Raft.LastIndex()
	if lacksNewVoter(leader) && !oneIsAhead {
		s.World.Errorf("a vote is taken although most voters do not answer: by %s", leader.Name)
	}
}
