package simulation_test

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/godistlock/distlock"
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
func (p *pairRun) victim(rng *rand.Rand) *replica {
	wantsLeader := oneIn(rng, 2)
	candidates, _ := split(p.replicas, p.isReachable)
	r := preferring(candidates,
		func(r *replica) bool { return len(r.busy) == 0 },
		func(r *replica) bool { return !slices.Contains(p.affected, r) },
		hasRole(distlock.Voter),
		func(r *replica) bool { return leads(r) == wantsLeader },
	)
	p.record("it hits %s (m%d)%s", r.name, r.i, ifTrue(leads(r), ", the leader"))
	p.affected = append(p.affected, r)
	return r
}

// preferring returns the first of the candidates that fit best. An earlier wish counts for more.
func preferring(candidates []*replica, wishes ...func(*replica) bool) *replica {
	for _, wish := range wishes {
		if some, _ := split(candidates, wish); len(some) > 0 {
			candidates = some
		}
	}
	return candidates[0]
}

// isReachable reports whether the orchestrator can act on the machine of r.
func (p *pairRun) isReachable(r *replica) bool {
	return !slices.Contains(p.deadNodes, p.host(r).machine)
}

// replaceVoter ends a process, and starts one that cannot prove that end.
func (p *pairRun) replaceVoter(rng *rand.Rand, graceful bool) {
	r := p.victim(rng)
	if p.platform == machines {
		p.reboot(r, graceful, replacedAfter)
		return
	}
	p.deletePod(r, graceful)
	p.lastFor(replacedAfter, func() { p.addProcess(rng) })
}

// deletePod begins to stop r for good, unless another event has done that.
func (p *pairRun) deletePod(r *replica, graceful bool) {
	if slices.Contains(p.replicas, r) {
		p.record("%s stops for good", r.name)
		p.replicas, p.shrunk = without(p.replicas, r), true
		p.host(r).isOutdated = true
		p.stopForGood(r, graceful, func() {})
	}
}

func (p *pairRun) restartVoter(rng *rand.Rand) { p.restartInPlace(p.victim(rng), false, restartsAfter) }

func (p *pairRun) stallVoter(rng *rand.Rand) {
	r := p.victim(rng)
	r.pause()
	p.lastFor(stallsFor, r.thaw)
}

func (p *pairRun) addAThird(rng *rand.Rand) {
	for range p.plan.size / 3 {
		p.addProcess(rng)
	}
}

func (p *pairRun) removeAThird(rng *rand.Rand) {
	for range p.plan.size / 3 {
		p.deletePod(p.victim(rng), true)
	}
}

// loseNode makes the node of a voter unreachable for d, and returns the replicas on it.
func (p *pairRun) loseNode(rng *rand.Rand, d time.Duration) []*replica {
	node := p.host(p.victim(rng)).machine
	pods, _ := split(p.created, func(r *replica) bool { return p.host(r).machine == node && !p.host(r).gone.Load() })
	p.deadNodes = append(p.deadNodes, node)
	p.partition(pods, d)
	p.meter.noteCut(pods, d)
	for _, r := range pods {
		p.host(r).off.Add(1)
	}
	p.later(d, func() {
		p.deadNodes = slices.DeleteFunc(p.deadNodes, func(n string) bool { return n == node })
		for _, r := range pods {
			p.host(r).off.Add(-1)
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
	candidates, _ := split(p.pick(rng, len(p.replicas)), p.isReachable)
	one := p.host(preferring(candidates, leads, hasRole(distlock.Voter))).machine
	other := p.host(preferring(candidates,
		func(r *replica) bool { return p.host(r).machine != one },
		func(r *replica) bool { return !slices.Contains(p.affected, r) },
		hasRole(distlock.Voter),
	))
	p.record("it parts %s from %s", one, other.machine)
	p.affected = append(p.affected, other.replica)
	link := [2]string{one, other.machine}
	p.brokenLinks = append(p.brokenLinks, link)
	p.cutWhere(linkBreaksFor, func(from, to *replica) bool { return joins(link, p.host(from), p.host(to)) })
	p.lastFor(linkBreaksFor, func() { p.brokenLinks = p.brokenLinks[1:] })
}

// joins reports whether link is the way between the machines of a and b.
func joins(link [2]string, a, b *swarmHost) bool {
	return a.machine != b.machine && slices.Contains(link[:], a.machine) && slices.Contains(link[:], b.machine)
}

func (p *pairRun) areLinked(a, b *swarmHost) bool {
	return !slices.ContainsFunc(p.brokenLinks, func(link [2]string) bool { return joins(link, a, b) })
}

// killNode kills a node, whose processes stay listed. The run waits for their replacements only if
// the others cannot recover alone.
func (p *pairRun) killNode(rng *rand.Rand) {
	for _, r := range p.loseNode(rng, staysDeadFor) {
		p.host(r).staysListed.Store(true)
		p.background(r, func() { p.stop(r, false, staysDeadFor) })
		if !slices.Contains(p.replicas, r) {
			continue // it was stopping for good
		}
		p.replicas = without(p.replicas, r)
		p.later(staysDeadFor, func() {
			p.host(r).staysListed.Store(false)
			p.replicas = append(p.replicas, r)
			if p.platform == machines {
				p.reboot(r, false, 0)
			} else {
				p.replaceWithoutDisk(rng, r, false, 0)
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
