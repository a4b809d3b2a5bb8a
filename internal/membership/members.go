package membership

import (
	"slices"
	"strings"

	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/membership/planner"
)

// Member is one process of the cluster as seen from here.
type Member struct {
	gossip.Member
	Self bool
}

// Members returns the processes of this cluster, including this one, sorted by name. While no
// cluster is known, it returns the processes without one. Roles from Raft take precedence over
// roles from gossip. While there is no leader, the result includes the missing voters.
func (mg *Manager) Members() []Member { return mg.membersAmong(mg.peers.AllMembers()) }

// LocalMembers is Members without the clients that only the leader's list has. Its cost for the
// leader is none, while that of Members grows with the fleet.
func (mg *Manager) LocalMembers() []Member { return mg.membersAmong(mg.peers.Gossip.Members()) }

// membersAmong is Members for the processes in listed.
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
	for _, m := range mg.host.MissingVoters() { // a later instance of that name is another server
		if !slices.ContainsFunc(out, func(o Member) bool { return o.Server == m.Server }) {
			out = append(out, Member{Member: m})
		}
	}
	slices.SortStableFunc(out, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// latestInstances keeps one instance per name: this process, or else the latest. Gossip takes
// seconds to detect that the previous instance has ended.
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
