//go:build long || slowbuild

package pairs_test

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/swarm"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// This file has the ordinary events of production. Each one only begins in its function, and goes
// on through the swarm's schedule, so that the next event can overlap with it.

const (
	restartsAfter = time.Second      // in place
	replacedAfter = 10 * time.Second // by a new pod, or by the reboot of a machine
	stallsFor     = 3 * time.Second
	cutOffFor     = 30 * time.Second
	linkBreaksFor = 90 * time.Second // longer than each distance between two events
	staysDeadFor  = 5 * time.Minute  // until Kubernetes evicts the pods of a dead node
	shortOutage   = 5 * time.Second
	longOutage    = 90 * time.Second
)

// ordinaryEvent is a row and a column of the table of pairs.
type ordinaryEvent struct {
	name         string
	begin        func(*pairRun, *rand.Rand)
	needsWitness bool
	isFailure    bool // of a process, a node or a link
}

var (
	nodeDeath         = ordinaryEvent{name: "dead-node", begin: (*pairRun).killNode, isFailure: true}
	longWitnessOutage = witnessOutage("outage-90s", longOutage)

	ordinaryEvents = []ordinaryEvent{
		{name: "crash", begin: func(p *pairRun, rng *rand.Rand) { p.replaceVoter(rng, false) }, isFailure: true},
		{name: "restart", begin: (*pairRun).restartVoter, isFailure: true},
		{name: "stop", begin: func(p *pairRun, rng *rand.Rand) { p.replaceVoter(rng, true) }},
		{name: "stall", begin: (*pairRun).stallVoter, isFailure: true},
		{name: "rollout", begin: (*pairRun).beginRollout},
		{name: "rollback", begin: (*pairRun).beginRollback},
		{name: "stop-all", begin: (*pairRun).stopAndStartAll},
		{name: "scale-up", begin: (*pairRun).addAThird},
		{name: "scale-down", begin: (*pairRun).removeAThird},
		nodeDeath,
		{name: "cut-off", begin: (*pairRun).cutOffNode, isFailure: true},
		{name: "broken-link", begin: (*pairRun).breakLink, isFailure: true},
		witnessOutage("outage-5s", shortOutage),
		longWitnessOutage,
	}
)

// victim returns the process that an event hits. It prefers a voter that no event has hit yet,
// because that costs the most. The seed decides between the leader and a follower.
func (p *pairRun) victim(rng *rand.Rand) *world.Replica {
	wantsLeader := world.OneIn(rng, 2)
	candidates, _ := swarm.Split(p.Replicas, p.isReachable)
	r := preferring(candidates,
		func(r *world.Replica) bool { return len(r.Busy) == 0 },
		func(r *world.Replica) bool { return !slices.Contains(p.Affected, r) },
		swarm.HasRole(distlock.Voter),
		func(r *world.Replica) bool { return swarm.Leads(r) == wantsLeader },
	)
	p.Record("it hits %s (m%d)%s", r.Name, r.Index, world.IfTrue(swarm.Leads(r), ", the leader"))
	p.Affected = append(p.Affected, r)
	return r
}

// preferring returns the first of the candidates that fit best. An earlier wish counts for more.
func preferring(candidates []*world.Replica, wishes ...func(*world.Replica) bool) *world.Replica {
	for _, wish := range wishes {
		if some, _ := swarm.Split(candidates, wish); len(some) > 0 {
			candidates = some
		}
	}
	return candidates[0]
}

// isReachable reports whether the orchestrator can act on the machine of r.
func (p *pairRun) isReachable(r *world.Replica) bool {
	return !slices.Contains(p.DeadNodes, p.Host(r).Machine)
}

// replaceVoter ends a process, and starts one that cannot prove that end.
func (p *pairRun) replaceVoter(rng *rand.Rand, graceful bool) {
	r := p.victim(rng)
	if p.Platform == world.Machines {
		p.Reboot(r, graceful, replacedAfter)
		return
	}
	p.deletePod(r, graceful)
	p.lastFor(replacedAfter, func() { p.AddProcess(rng) })
}

// deletePod begins to stop r for good, unless another event has done that.
func (p *pairRun) deletePod(r *world.Replica, graceful bool) {
	if slices.Contains(p.Replicas, r) {
		p.Record("%s stops for good", r.Name)
		p.Replicas, p.Shrunk = world.Without(p.Replicas, r), true
		p.Host(r).IsOutdated = true
		p.StopForGood(r, graceful, func() {})
	}
}

func (p *pairRun) restartVoter(rng *rand.Rand) { p.RestartInPlace(p.victim(rng), false, restartsAfter) }

func (p *pairRun) stallVoter(rng *rand.Rand) {
	r := p.victim(rng)
	r.Pause()
	p.lastFor(stallsFor, r.Thaw)
}

func (p *pairRun) addAThird(rng *rand.Rand) {
	for range p.Plan.Size / 3 {
		p.AddProcess(rng)
	}
}

func (p *pairRun) removeAThird(rng *rand.Rand) {
	for range p.Plan.Size / 3 {
		p.deletePod(p.victim(rng), true)
	}
}

// loseNode makes the node of a voter unreachable for d, and returns the replicas on it.
func (p *pairRun) loseNode(rng *rand.Rand, d time.Duration) []*world.Replica {
	node := p.Host(p.victim(rng)).Machine
	pods, _ := swarm.Split(p.Created, func(r *world.Replica) bool { return p.Host(r).Machine == node && !p.Host(r).Gone.Load() })
	p.DeadNodes = append(p.DeadNodes, node)
	p.Partition(pods, d)
	p.meter.noteCut(pods, d)
	for _, r := range pods {
		p.Host(r).Off.Add(1)
	}
	p.Later(d, func() {
		p.DeadNodes = slices.DeleteFunc(p.DeadNodes, func(n string) bool { return n == node })
		for _, r := range pods {
			p.Host(r).Off.Add(-1)
		}
	})
	return pods
}

func (p *pairRun) cutOffNode(rng *rand.Rand) {
	p.loseNode(rng, cutOffFor)
	p.lastFor(cutOffFor, func() {})
}

// breakLink parts the node of the leader from that of another voter. Both still reach the other
// nodes and the witness.
func (p *pairRun) breakLink(rng *rand.Rand) {
	candidates, _ := swarm.Split(p.Pick(rng, len(p.Replicas)), p.isReachable)
	one := p.Host(preferring(candidates, swarm.Leads, swarm.HasRole(distlock.Voter))).Machine
	other := p.Host(preferring(candidates,
		func(r *world.Replica) bool { return p.Host(r).Machine != one },
		func(r *world.Replica) bool { return !slices.Contains(p.Affected, r) },
		swarm.HasRole(distlock.Voter),
	))
	p.Record("it parts %s from %s", one, other.Machine)
	p.Affected = append(p.Affected, other.Replica)
	link := [2]string{one, other.Machine}
	p.brokenLinks = append(p.brokenLinks, link)
	p.CutWhere(linkBreaksFor, func(from, to *world.Replica) bool { return joins(link, p.Host(from), p.Host(to)) })
	p.lastFor(linkBreaksFor, func() { p.brokenLinks = p.brokenLinks[1:] })
}

// joins reports whether link is the way between the machines of a and b.
func joins(link [2]string, a, b *swarm.Host) bool {
	return a.Machine != b.Machine && slices.Contains(link[:], a.Machine) && slices.Contains(link[:], b.Machine)
}

func (p *pairRun) areLinked(a, b *swarm.Host) bool {
	return !slices.ContainsFunc(p.brokenLinks, func(link [2]string) bool { return joins(link, a, b) })
}

// killNode kills a node, whose processes stay listed. The run waits for their replacements only if
// the others cannot recover alone.
func (p *pairRun) killNode(rng *rand.Rand) {
	for _, r := range p.loseNode(rng, staysDeadFor) {
		p.Host(r).StaysListed.Store(true)
		p.Background(r, func() { p.Stop(r, false, staysDeadFor) })
		if !slices.Contains(p.Replicas, r) {
			continue // it was stopping for good
		}
		p.Replicas = world.Without(p.Replicas, r)
		p.Later(staysDeadFor, func() {
			p.Host(r).StaysListed.Store(false)
			p.Replicas = append(p.Replicas, r)
			if p.Platform == world.Machines {
				p.Reboot(r, false, 0)
			} else {
				p.ReplaceWithoutDisk(rng, r, false, 0)
			}
		})
	}
}

func witnessOutage(name string, d time.Duration) ordinaryEvent {
	return ordinaryEvent{name: name, needsWitness: true, begin: func(p *pairRun, _ *rand.Rand) {
		p.meter.noteOutage(d)
		p.lastFor(d, func() {})
	}}
}
