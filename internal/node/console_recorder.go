package node

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

const (
	recordEvery = time.Second
	// detectionTime is how long gossip may take to report that a leader has died.
	detectionTime = 15 * time.Second
)

// recorder records the graphs, and the changes of leaders and members. Only run uses it.
type recorder struct {
	*Console

	sampled        time.Time    // the end of the last step
	fsm            *raftfsm.FSM // the source of grants and gaveUp; nil before the first step
	grants, gaveUp uint64

	term      uint64
	leader    wire.UUID // of term
	lost      time.Time // the last contact with leader, while no leader is known
	deposed   wire.UUID // the last leader that was lost
	deposedAt time.Time

	gossiped []gossip.Member // identifies the list that members is based on
	members  []membership.Member

	setupAt  time.Time                // when watchSetup last looked
	unlisted map[wire.UUID]time.Time  // since when each voter is unlisted
	warned   map[string]*base.Repeats // by the ID of a risk
}

// run records graphs and events while this process runs Raft. It sends nothing. It returns when the
// node stops.
func (s *Console) run() {
	o := recorder{Console: s}
	for {
		changed := s.node.Changed()
		var tick <-chan time.Time
		if rep := s.node.Self.Replica(); rep != nil {
			now := time.Now()
			o.sample(rep.FSM, now)
			o.recordLeader(rep, now)
			o.recordMembers(now)
			o.watchSetup(now)
			voters, _ := s.node.Self.VoterSet()
			s.record.setVoters(len(voters), now)
			tick = time.After(now.Truncate(recordEvery).Add(recordEvery).Sub(now))
		} else {
			o = recorder{Console: s, sampled: o.sampled}
		}
		select {
		case <-s.node.ctx.Done():
			return
		case <-changed:
		case <-tick:
		}
	}
}

// sample ends a step of the graphs, if one is due. Steps end at multiples of the wall clock, so all
// members record the same steps.
func (o *recorder) sample(fsm *raftfsm.FSM, now time.Time) {
	end := now.Truncate(step)
	steps := int(end.Sub(cmp.Or(o.sampled, end)) / step)
	if o.sampled = end; steps <= 0 {
		return
	}
	state := fsm.View()
	n := jobs.Counters(state)
	s := sample{waiters: uint32(n.Waiters)}
	// A new replica applies old entries in its first step, unless it has seen the cluster open.
	if fsm == o.fsm || o.record.openedSince(o.onWall(end.Add(-step))) {
		if fsm != o.fsm {
			o.grants, o.gaveUp = 0, 0
		}
		perStep := func(now, before uint64) uint32 { return uint32((now - min(now, before)) / uint64(steps)) }
		s.grants, s.gaveUp = perStep(n.Grants, o.grants), perStep(state.GaveUp(), o.gaveUp)
	}
	o.record.addSamples(s, steps)
	if state.Open() {
		o.fsm, o.grants, o.gaveUp = fsm, n.Grants, state.GaveUp()
	}
}

func (o *recorder) recordLeader(rep *replica.Replica, now time.Time) {
	leader, term := o.node.Self.RaftLeader()
	if leader == o.leader && term == o.term {
		o.lost = time.Time{}
		return
	}
	if self := o.node.Self.ServerID(); o.lost.IsZero() && !o.leader.IsZero() {
		o.deposed, o.deposedAt = o.leader, now
		if leader.IsZero() || leader == self { // otherwise the last contact is with the new leader
			o.lost = cmp.Or(rep.Raft.LastContact(), now)
			o.deposedAt = o.lost
		}
	}
	if leader.IsZero() {
		return
	}
	name := o.node.Peers.NameOf(leader)
	text := name + " became leader"
	switch without := now.Sub(o.lost); {
	case o.leader.IsZero() && leader != o.node.Self.ServerID(): // the election may have been long ago
		text = name + " is the leader"
	case o.lost.IsZero():
	case without < time.Minute:
		text += fmt.Sprintf(" (%.1f s without leader)", without.Seconds())
	default:
		text += " (" + diagnose.Age(without) + " without leader)"
	}
	o.record.add(diagnose.Note{At: o.onWall(now), Level: diagnose.Info, Text: text, Member: name})
	o.leader, o.term, o.lost = leader, term, time.Time{}
}

// recordMembers records the changes of the members. Equal changes of clients become one event.
func (o *recorder) recordMembers(now time.Time) {
	if !o.node.Self.Open() { // "cluster opened" covers the founders
		o.gossiped, o.members = nil, nil
		return
	}
	gossiped := o.node.Gossip.Members()
	if len(gossiped) == 0 || len(o.gossiped) > 0 && &gossiped[0] == &o.gossiped[0] {
		return // gossip replaces its list at every change
	}
	before := o.members
	o.gossiped, o.members = gossiped, onePerName(o.node.Membership.Members())
	if before == nil {
		return
	}
	clients := make(map[string][]string) // names by change
	for _, m := range o.members {
		for len(before) > 0 && before[0].Name < m.Name {
			before = before[1:]
		}
		var old gossip.Member
		if len(before) > 0 && before[0].Name == m.Name {
			old = before[0].Member
		}
		switch change := changeOf(old, m.Member); {
		case change == "":
		case gossip.IsLive(m.Member) && roleOf(m.Member) != diagnose.Client:
			o.noteMembers(now, "", []string{m.Name}, change)
		case gossip.IsLive(m.Member) || roleOf(old) == diagnose.Client:
			clients[change] = append(clients[change], m.Name)
		case m.Server == o.deposed && now.Sub(o.deposedAt) < detectionTime:
			o.noteMembers(o.deposedAt, "leader ", []string{m.Name}, change)
		default:
			o.noteMembers(now, roleOf(old)+" ", []string{m.Name}, change)
		}
	}
	for _, change := range slices.Sorted(maps.Keys(clients)) {
		o.noteMembers(now, "", clients[change], change)
	}
}

// changeOf describes how a member has changed, or returns "". old is zero for a new name.
func changeOf(old, m gossip.Member) string {
	lived, lives := old.Name != "" && gossip.IsLive(old), gossip.IsLive(m)
	switch {
	case !lived && !lives:
	case !lives:
		return string(m.State)
	case old.Name == "":
		return "joined"
	case old.Instance != m.Instance:
		return "restarted"
	case !lived:
		return "reconnected"
	case roleOf(old) != roleOf(m) && !m.Leaving:
		return "became " + roleOf(m)
	}
	return ""
}

func (o *recorder) noteMembers(at time.Time, role string, names []string, change string) {
	e := diagnose.Note{At: o.onWall(at), Level: diagnose.Info, Text: role + diagnose.Names(names) + " " + change}
	if change == diagnose.Failed {
		e.Level = diagnose.Warn
	}
	if len(names) == 1 {
		e.Member = names[0]
	}
	o.record.add(e)
}
