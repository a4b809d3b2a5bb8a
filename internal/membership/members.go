package membership

import (
	"slices"
	"strings"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/membership/planner"
)

// Member is this process's view of one cluster member.
type Member struct {
	gossip.Member
	Self bool
}

// Members returns this cluster's processes, including this one, sorted by name. If this process
// doesn't know a cluster yet, Members returns the processes that don't have one either.
//
// Roles from Raft take precedence over roles from gossip. While there is no leader, the result
// includes the missing voters.
func (mg *Manager) Members() []Member { return mg.membersAmong(mg.peers.AllMembers()) }

// LocalMembers is like Members, but omits clients that appear only in the leader's member list. It
// puts no load on the leader, whereas the cost of Members grows with the fleet.
func (mg *Manager) LocalMembers() []Member { return mg.membersAmong(mg.peers.Gossip.Members()) }

// membersAmong builds the result of Members from the given processes.
func (mg *Manager) membersAmong(listed []gossip.Member) []Member {
	facts := mg.host.Facts()
	roles, known := facts.roles()
	leader, _ := mg.peers.LeaderHint()
	out := make([]Member, 0, len(listed))
	for _, m := range listed {
		self := m.Instance == mg.cfg.Instance
		if !self && m.Cluster != facts.Cluster {
			continue
		}
		if known {
			m.Voter = roles[m.Server] == planner.Voter
			m.Standby = roles[m.Server] == planner.Nonvoter
		}
		m.Leader = !leader.IsZero() && m.Server == leader
		out = append(out, Member{Member: m, Self: self})
	}
	out = latestInstances(out)
	if !facts.Leaderless {
		return out
	}
	// Match by server ID, because a newer instance with the same name is a different server.
	for _, m := range mg.host.MissingVoters() {
		if !slices.ContainsFunc(out, func(o Member) bool { return o.Server == m.Server }) {
			out = append(out, Member{Member: m})
		}
	}
	slices.SortStableFunc(out, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// latestInstances keeps one instance per name: this process, or else the newest. Duplicates occur
// because gossip takes seconds to detect that the previous instance exited.
func latestInstances(all []Member) []Member {
	var out []Member
	for _, m := range all { // sorted by name
		if n := len(out); n > 0 && out[n-1].Name == m.Name {
			if supersedes(m, out[n-1]) {
				out[n-1] = m
			}
			continue
		}
		out = append(out, m)
	}
	return out
}

func supersedes(m, old Member) bool {
	if m.Self != old.Self {
		return m.Self
	}
	return gossip.IsLaterInstance(m.Member, old.Member)
}
