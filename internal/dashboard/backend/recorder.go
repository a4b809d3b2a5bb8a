package backend

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/formation/advice"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

const (
	recordEvery = base.RefreshInterval
	// detectionTime is how long gossip may take to report that a leader has died, with a margin.
	detectionTime = base.GossipDelay * 3 / 2
)

// recorder records the graph samples, and leadership and membership changes. Only Run uses it.
type recorder struct {
	*Backend

	sampled        time.Time    // the end of the last graph sample's interval
	fsm            *raftfsm.FSM // the FSM that the counters below were read from, or nil
	grants, gaveUp uint64

	term   uint64
	leader wire.UUID // the last leader that we saw, elected in r.term
	// lost is when we last heard from the previous leader. It is zero while a leader is known.
	lost    time.Time
	deposed map[wire.UUID]time.Time // when each recent leader was lost

	gossiped []gossip.Member // the gossip list that r.members was built from
	members  []membership.Member
	// membersOf is the cluster that those members belong to.
	membersOf wire.UUID

	// opened lets recordReplacement check each cluster only once. It holds the time at which the last
	// checked cluster formed.
	opened  time.Time
	witness witnessWatch

	setupAt  time.Time                   // when watchSetup last ran
	unlisted map[wire.UUID]time.Time     // when each voter left the seed list
	warned   map[string]*base.LogLimiter // rate limits for setup warnings, by finding ID
}

// Run records graph samples and events while this process runs Raft, without any network traffic.
// It returns when the node stops.
func (b *Backend) Run() {
	r := recorder{Backend: b}
	end := ending{voters: make(map[wire.UUID]gossip.Member)}
	for {
		changed := b.host.Changed()
		if id := b.formation.Identity.IDs(); id.Open {
			b.succession.enter(id.Cluster)
		}
		var tick <-chan time.Time
		if rep := b.formation.replica(); rep != nil {
			now := time.Now()
			r.sample(rep.FSM, now)
			r.recordLeader(rep, now)
			r.recordReplacement(rep.FSM)
			r.recordWitness(now)
			r.recordMembers(now)
			r.watchSetup(now)
			r.history.setVoters(len(b.formation.voters()), now)
			tick = time.After(now.Truncate(recordEvery).Add(recordEvery).Sub(now))
		} else {
			r = recorder{Backend: b, sampled: r.sampled}
			b.history.forgetFailures()
		}
		r.watchEnding(&end, time.Now())
		select {
		case <-b.ctx.Done():
			return
		case <-changed:
		case <-tick:
		}
	}
}

// sample records a graph sample if a sampling interval (step) has elapsed. Intervals are aligned to
// the wall clock, so all members record the same ones.
func (r *recorder) sample(fsm *raftfsm.FSM, now time.Time) {
	end := now.Truncate(step)
	steps := int(end.Sub(cmp.Or(r.sampled, end)) / step)
	r.sampled = end
	if steps <= 0 {
		return
	}
	state := fsm.View()
	n := state.Counters()
	waitingJobs, _ := jobs.Waiting(state)
	s := sample{waiters: uint32(n.Waiters - waitingJobs)}
	// A new replica replays old log entries during its first sampling interval, which would show up as
	// a spike in the graphs. Skip that interval's counts, unless the cluster only just formed, in
	// which case the entries are recent.
	if fsm == r.fsm || !r.history.openedAt().Before(r.onWall(end.Add(-step))) {
		if fsm != r.fsm {
			r.grants, r.gaveUp = 0, 0
		}
		perStep := func(now, before uint64) uint32 { return uint32((now - min(now, before)) / uint64(steps)) }
		s.grants = perStep(n.Grants, r.grants)
		s.gaveUp = perStep(state.GaveUp(), r.gaveUp)
	}
	r.history.addSamples(s, steps)
	if state.Open() {
		r.fsm = fsm
		r.grants = n.Grants
		r.gaveUp = state.GaveUp()
	}
}

// recordReplacement adds an event if a newly formed cluster replaced a failed one. It checks only
// once per cluster, because taking a View forces the FSM to copy state when it applies later log
// entries.
func (r *recorder) recordReplacement(fsm *raftfsm.FSM) {
	opened := r.history.openedAt()
	if opened.Equal(r.opened) {
		return
	}
	r.opened = opened
	if state := fsm.View(); r.formation.replacesFailedCluster(state) {
		r.history.markReplacement(state.Cluster())
	}
}

func (r *recorder) recordLeader(rep *replica.Replica, now time.Time) {
	leader, term := r.formation.raftLeader()
	if leader == r.leader && term == r.term {
		r.lost = time.Time{}
		return
	}
	if self := r.formation.serverID(); r.lost.IsZero() && !r.leader.IsZero() {
		// Raft's last contact only tells us when the old leader was lost if we haven't since heard from a
		// new one.
		if leader.IsZero() || leader == self {
			r.lost = cmp.Or(rep.Raft.LastContact(), now)
		}
		r.noteDeposed(r.leader, cmp.Or(r.lost, now))
	}
	if leader.IsZero() {
		return
	}
	name := r.peers.NameOf(leader)
	text := name + " became leader"
	switch without := now.Sub(r.lost); {
	// This is the first leader we've seen. It may have been elected long ago, so don't say that it
	// "became" leader.
	case r.leader.IsZero() && leader != r.formation.serverID():
		text = name + " is the leader"
	case r.lost.IsZero():
	case without < time.Minute:
		text += fmt.Sprintf(" (%.1f s without a leader)", without.Seconds())
	default:
		text += " (" + diagnose.Age(without) + " without leader)"
	}
	r.history.add(diagnose.Note{At: r.onWall(now), Level: diagnose.Info, Text: text, Member: name})
	r.leader = leader
	r.term = term
	r.lost = time.Time{}
}

// recordMembers records membership changes. Identical changes to several clients are merged into
// one event.
func (r *recorder) recordMembers(now time.Time) {
	// Don't record an event for each process that joins while the cluster is forming. The "cluster
	// opened" event covers them all.
	if id := r.formation.Identity.IDs(); !id.Open || id.Cluster != r.membersOf {
		r.gossiped, r.members, r.membersOf = nil, nil, id.Cluster
		r.history.forgetFailures()
		if !id.Open {
			return
		}
	}
	gossiped := r.peers.Gossip.Members()
	if len(gossiped) == 0 || len(r.gossiped) > 0 && &gossiped[0] == &r.gossiped[0] {
		return // it's the same slice, and gossip allocates a new one for every change
	}
	before := r.members
	r.gossiped = gossiped
	r.members = onePerName(r.membership.Members())
	r.history.setSuspects(r.members, now)
	if before == nil {
		return
	}
	clients := make(map[change][]string) // the names of the clients that had each change
	for _, m := range r.members {
		for len(before) > 0 && before[0].Name < m.Name {
			before = before[1:]
		}
		var old gossip.Member
		if len(before) > 0 && before[0].Name == m.Name {
			old = before[0].Member
		}
		c, changed := changeOf(old, m.Member)
		if changed {
			r.history.setFailed(m.Name, time.Time{})
		}
		at := now
		if c.isFailure {
			at = r.failedAt(m.Member, now)
		} else if r.wasLeader(m.Member, now) {
			at = r.deposed[m.Server]
		}
		switch {
		case !changed:
		case gossip.IsLive(m.Member) && roleOf(m.Member) != diagnose.Client:
			r.addMemberEvent(now, "", []string{m.Name}, c)
		case gossip.IsLive(m.Member) || roleOf(old) == diagnose.Client:
			clients[c] = append(clients[c], m.Name)
		case r.wasLeader(m.Member, now):
			r.addMemberEvent(at, "leader ", []string{m.Name}, c)
		default:
			r.addMemberEvent(at, roleOf(old)+" ", []string{m.Name}, c)
		}
	}
	r.history.keepFailed(func(name string) bool {
		_, isListed := slices.BinarySearchFunc(r.members, name, func(m membership.Member, name string) int { return cmp.Compare(m.Name, name) })
		return isListed
	})
	changes := slices.Collect(maps.Keys(clients))
	sort.Slice(changes, func(i, j int) bool {
		a, b := changes[i], changes[j]
		return cmp.Or(cmp.Compare(a.text, b.text), cmp.Compare(clients[a][0], clients[b][0])) < 0
	})
	for _, c := range changes {
		r.addMemberEvent(now, "", clients[c], c)
	}
}

// change describes a member's state transition.
type change struct {
	text      string // the event's text after the member's name, such as "joined"
	isFailure bool
	// isRoutine is set when a NoVote process starts or shuts down cleanly. A cron job that uses
	// "distlock run" produces two such changes a minute, so the history only keeps the latest.
	isRoutine bool
}

// changeOf compares a member's previous and current state, and describes the change, if any. The
// previous state is zero for a name that we haven't seen before.
func changeOf(old, m gossip.Member) (_ change, changed bool) {
	lived := old.Name != "" && gossip.IsLive(old)
	lives := gossip.IsLive(m)
	switch {
	case !lived && !lives:
	case !lives:
		return change{text: string(m.State), isFailure: m.State == gossip.Failed, isRoutine: m.State == gossip.Left && !m.MayVote}, true
	case old.Name == "":
		return change{text: "joined", isRoutine: !m.MayVote}, true
	case old.Instance != m.Instance:
		return change{text: "restarted", isRoutine: old.State == gossip.Left && !m.MayVote}, true
	case !lived:
		return change{text: "reconnected"}, true
	case roleOf(old) != roleOf(m) && !m.Leaving:
		return change{text: "became " + roleOf(m)}, true
	}
	return change{}, false
}

func (r *recorder) addMemberEvent(at time.Time, role string, names []string, c change) {
	e := diagnose.Note{At: r.onWall(at), Level: diagnose.Info, Text: role + advice.Names(names) + " " + c.text}
	if c.isFailure {
		e.Level = diagnose.Warn
		for _, name := range names {
			r.history.setFailed(name, e.At)
		}
	}
	if len(names) == 1 {
		e.Member, e.IsFailure = names[0], c.isFailure
	}
	if c.isRoutine {
		r.history.addRoutine(e)
		return
	}
	r.history.add(e)
}
