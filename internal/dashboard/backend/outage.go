package backend

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/advice"
	"github.com/godistlock/distlock/internal/formation/rules"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/wire"
)

// This file determines which voters a leaderless cluster is missing. The result is only shown to
// the operator. Package formation decides whether the cluster has actually terminated.

// probeTimeout is how long the dashboard waits for other processes to respond to a probe.
const probeTimeout = base.ProbeTimeout

// maxSampled is how many members a process probes to learn whether it is isolated.
const maxSampled = 8

// probeOutage probes the voters, taking at most probeTimeout. The result also includes any other
// known unresponsive processes that an operator would have to name in Reform.
func (b *Backend) probeOutage(ctx context.Context) advice.Outage {
	parts := b.formation
	if !parts.Identity.Open() {
		if p := b.gatherProcess(); !p.Open {
			return p.BeforeOpening()
		}
	}
	others := append(parts.Quorum.NeededByReform(), b.otherStandbys()...)
	var answering map[target]bool
	var reachesOthers bool
	var probes base.WaitGroup
	b.cfg.Spawner.GoIn(&probes, func() { // exits when ctx is done
		answering, _ = b.probe(ctx, others)
	})
	b.cfg.Spawner.GoIn(&probes, func() { // exits when ctx is done
		some, _ := b.probe(ctx, b.someOthers())
		reachesOthers = len(some) > 0
	})
	o := b.probeVoters(ctx)
	probes.Wait()

	reachesVoter := o.Answering > 1 || o.Answering == 1 && !b.isVoter()
	o.Isolated = !reachesOthers && !reachesVoter
	silent := slices.DeleteFunc(others, func(m gossip.Member) bool { return answering[targetOf(m)] || parts.LeaveNotices.Has(m.Server) })
	sort.Slice(silent, func(i, j int) bool { return silent[i].Name < silent[j].Name })
	for _, m := range silent {
		if i := slices.IndexFunc(o.Missing, func(o advice.Missing) bool { return o.Name == m.Name }); i >= 0 {
			o.Missing[i].Dead = false
		} else {
			o.Missing = append(o.Missing, b.describeCandidate(m))
		}
	}
	return o
}

func (b *Backend) isVoter() bool { return b.formation.voters()[b.formation.serverID()] }

// otherStandbys returns this cluster's standbys, excluding this process and any that have left.
func (b *Backend) otherStandbys() (standbys []gossip.Member) {
	for _, m := range b.peers.Gossip.Members() {
		isOtherMember := m.Instance != b.cfg.Instance && m.Cluster == b.formation.Identity.ClusterID()
		if m.Standby && m.State != gossip.Left && isOtherMember {
			standbys = append(standbys, m)
		}
	}
	return standbys
}

// someOthers returns a sample of the other members to probe. If none of them responds, this process
// is isolated. Gossip would be too slow to detect isolation, because an isolated process takes
// minutes to mark a large cluster as failed.
func (b *Backend) someOthers() (some []gossip.Member) {
	for _, m := range b.peers.Gossip.Members() {
		if len(some) < maxSampled && gossip.IsLive(m) && m.Instance != b.cfg.Instance {
			some = append(some, m)
		}
	}
	return some
}

// probeVoters describes the outage, with advice. It does not rely on gossip, which takes seconds to
// notice that a process is dead.
func (b *Backend) probeVoters(ctx context.Context) advice.Outage {
	others, all := b.formation.Quorum.NewestVoters()
	answering, declining := b.probe(ctx, others)
	if b.formation.LocalRaft.DiskHangs() && b.isVoter() {
		others = append(others, gossip.Member{Meta: b.meta(), State: gossip.Alive})
	}
	o := b.outageOf(others, all, func(m gossip.Member) bool { return answering[targetOf(m)] })
	for i, m := range o.Missing {
		o.Missing[i].MayRun = declining[m.Name]
	}
	b.gatherProcess().Advise(&o)
	return o
}

// outageByGossip describes the outage from gossip alone, without probing or adding advice.
func (b *Backend) outageByGossip() advice.Outage {
	others, all := b.formation.Quorum.NewestVoters()
	return b.outageOf(others, all, gossip.IsLive)
}

// outageOf describes the outage. Its parameters are the voters that may be missing, the total
// number of voters, and a function that reports whether a voter is responding.
func (b *Backend) outageOf(voters []gossip.Member, all int, answers func(gossip.Member) bool) advice.Outage {
	o := advice.Outage{Voters: all, Durable: b.formation.Durability.ExpectsLogs()}
	add := func(m gossip.Member, missing advice.Missing) {
		missing.Since = b.history.orFirstMissedProbe(m.Name, b.absences.since(m, cmp.Or(b.formation.leaderLostAt(), time.Now())))
		o.Missing = append(o.Missing, missing)
		o.Durable = o.Durable || m.Voter && m.Durable
	}
	for _, m := range voters {
		if missing := b.describeVoter(m); missing.Restarted || missing.DiskHangs || !answers(m) {
			add(m, missing)
		}
		o.WitnessDown = o.WitnessDown || m.WitnessDown && answers(m)
	}
	o.Answering = all - len(o.Missing)
	if len(o.Missing) > 0 {
		for _, m := range b.formation.Quorum.UnresponsiveCandidates() {
			add(m, b.describeCandidate(m))
		}
	}
	sort.Slice(o.Missing, func(i, j int) bool { return o.Missing[i].Name < o.Missing[j].Name })
	return o
}

// describeCandidate describes m, an unresponsive process that isn't known to be a voter but may
// have been promoted.
func (b *Backend) describeCandidate(m gossip.Member) advice.Missing {
	d, _ := b.describeMissing(m)
	d.Candidate = true
	return d
}

// describeVoter describes a missing voter, including whether it has restarted or its disk is hung.
func (b *Backend) describeVoter(m gossip.Member) advice.Missing {
	d, inMemory := b.describeMissing(m)
	for _, later := range b.peers.Gossip.Members() {
		if isRestartOf(later, m) {
			d.Restarted = true
			d.Dead = d.Dead || inMemory && later.Addr == m.Addr && !d.Mapped
		}
	}
	d.DiskHangs = !d.Restarted && gossip.IsLive(m) && m.DiskHangs
	return d
}

// describeMissing describes m based on leave notices and earlier probes. Only an in-memory server
// can be declared dead, because one with a DataDir can always come back.
func (b *Backend) describeMissing(m gossip.Member) (d advice.Missing, inMemory bool) {
	inMemory = !m.Durable && !b.formation.Durability.ExpectsLogs()
	hasStopped := b.formation.LeaveNotices.Has(m.Server)
	d = advice.Missing{Name: m.Name, Addr: m.Addr, Dead: inMemory && hasStopped}
	d.Mapped = inMemory && !hasStopped && b.formation.Quorum.IsMapped(m.Server)
	return d, inMemory
}

// absences remembers which instances were missing at the start of an outage.
type absences struct {
	mu    sync.Mutex              // guards the map below
	early map[wire.UUID]time.Time // when each instance was last found missing
}

// since estimates when a member went missing. It normally returns the given time, which is the
// start of the outage. If gossip marked the member as failed before the outage, or long after it
// began, since returns gossip's time instead.
//
// The exception is a member that we saw was already missing at the start of the outage. We ignore
// gossip's later time in that case, because gossip is slow to declare a failure when few processes
// are left to confirm it.
func (a *absences) since(m gossip.Member, lost time.Time) time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.early, func(_ wire.UUID, at time.Time) bool { return at.Before(lost) })
	if time.Since(lost) <= base.GossipDelay {
		a.early[m.Instance] = time.Now()
	}
	_, wasMissingEarly := a.early[m.Instance]
	hasFailed := !gossip.IsLive(m) && !m.Since.IsZero()
	failedLater := m.Since.Sub(lost) > base.GossipDelay && !wasMissingEarly
	if hasFailed && (m.Since.Before(lost) || failedLater) {
		return m.Since
	}
	return lost
}

// target is what a probe dials. The server is zero if only the address is known.
type target struct {
	addr   string
	server wire.UUID
}

func targetOf(m gossip.Member) target { return target{m.Addr, m.Server} }

// probe returns the members that respond within probeTimeout. If we are out of file descriptors, a
// failed dial reveals nothing about its target, so we fall back on gossip.
//
// It also returns the names of the processes that run, but are no longer the servers that we know.
// During a takeover, gossip tells of that too late.
func (b *Backend) probe(ctx context.Context, members []gossip.Member) (answering map[target]bool, declining map[string]bool) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	answers := b.formation.dial(ctx, probeTimeout, members)
	answering, declining = make(map[target]bool), make(map[string]bool)
	for i, m := range members {
		if outcome := answers[i].Outcome; outcome == rules.Accepted || outcome == rules.NoFiles && gossip.IsLive(m) {
			answering[targetOf(m)] = true
		} else if outcome == rules.Declined && answers[i].Welcome.Name == m.Name {
			declining[m.Name] = true
		}
	}
	return answering, declining
}
