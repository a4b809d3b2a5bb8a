package protocol

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// This file builds the texts that say why this process belongs to no open cluster yet, and what has
// to happen. Users read them in the error of Join, in the log and in Status.

// maxNamed bounds how many processes a text names.
const maxNamed = 7

// Waiting returns what this process waits for before its cluster is open; "" if the cluster is
// open.
func (m *Machine) Waiting() string {
	var text string
	switch {
	case m.s.Open:
		return ""
	case m.s.Cluster.IsZero():
		text = m.waitingFree()
	case m.s.Spec.IsZero():
		text = m.waitingJoining()
	default:
		text = m.waitingBound()
	}
	if m.differs != "" && m.now-m.differsAt < time.Minute {
		text += "; " + m.differs
	}
	return text
}

// waitingFree returns the text of a process that belongs to no cluster.
func (m *Machine) waitingFree() string {
	switch {
	case m.round != nil:
		var missing []string
		for _, p := range m.round.invited {
			if !m.round.accepted[p.Instance] {
				missing = append(missing, p.Name)
			}
		}
		return fmt.Sprintf("this process has invited %d others to found a cluster and has no answer yet from %s; it retries after %v, "+
			"without processes that do not answer if there are enough others", len(m.round.invited), quote(missing), m.t.Invite)
	case !m.s.Accepted.IsZero():
		return fmt.Sprintf("this process has accepted the invitation of %q to found a cluster; if the cluster does not start, this process accepts others after %v",
			m.s.Spec.Name, m.t.Withdraw)
	}
	if leader, ok := m.lowestClusterLeader(wire.UUID{}); ok {
		return fmt.Sprintf("cluster %v with the leader %q is not open yet; this process asks to join it", leader.Cluster, leader.Name)
	}
	return m.waitingIdle()
}

// waitingIdle returns the text of a process that belongs to no cluster, has invited no other
// process and has accepted no invitation.
func (m *Machine) waitingIdle() string {
	c := m.countPeers()
	var text string
	switch {
	case !m.begun || !m.viewed && !m.cfg.Alone:
		return "this process has just started and looks for other processes"
	case len(c.free) < m.cfg.Expect:
		text = fmt.Sprintf("this process sees %d of the %d processes (Expect) that a new cluster needs: %s; it waits for %d more",
			len(c.free), m.cfg.Expect, quote(c.free), m.cfg.Expect-len(c.free))
	case c.duplicateName() != "":
		text = fmt.Sprintf("two processes have the name %q: give each process its own name", c.duplicateName())
	case c.candidates == 0:
		text = fmt.Sprintf("no process may vote, since all have NoVote: %s; start one without NoVote", quote(c.free))
	case m.blocked && (m.turn || c.lowest == ""):
		text = "this process asks the listed addresses for an earlier cluster before it founds one"
	case c.lowest != "":
		text = fmt.Sprintf("this process waits for an invitation from %q, which has the lowest name and founds the cluster; "+
			"if it does not, the process with the next name does", c.lowest)
	case m.unanswered:
		limit := m.t.Settle
		if m.cfg.Expect == 1 {
			limit = m.t.Takeover
		}
		text = fmt.Sprintf("a configured address does not answer; this process waits for it, at most %v, and then founds a cluster", limit)
	default:
		text = "this process is about to invite the others to found a cluster"
	}
	if len(c.bound) > 0 {
		text += fmt.Sprintf("; members of a cluster that is not open and has no leader: %s", quote(c.bound))
	}
	if m.failure != "" {
		text += "; the last attempt to found a cluster failed: " + m.failure
	}
	return text
}

// waitingJoining returns the text of a process that has found an open cluster and is not a member
// yet.
func (m *Machine) waitingJoining() string {
	text := fmt.Sprintf("cluster %v exists", m.s.Cluster)
	if leader, led := m.leaderOf(m.s.Cluster); led {
		return text + fmt.Sprintf("; this process waits for an answer from its leader %q", leader.Name)
	}
	var members []string
	for _, p := range m.peers {
		if p.Cluster == m.s.Cluster && p.Open {
			members = append(members, p.Name)
		}
	}
	if len(members) > 0 {
		return text + fmt.Sprintf(" but has no leader; for the missing voters and what to do, see the log of %s", quote(members))
	}
	return text + fmt.Sprintf(" but none of its members is alive; this process leaves it after %v", m.t.Joining)
}

// waitingBound returns the text of a member of a cluster that is not open yet.
func (m *Machine) waitingBound() string {
	b := &m.bound
	text := fmt.Sprintf("cluster %v is not open yet: ", m.s.Cluster)
	switch {
	case b.dissolved >= 0:
		return text + "it was given up, and this process leaves it"
	case b.stopping:
		return text + "it has had no leader for a while, and this process checks whether it can leave the cluster"
	case !m.hasLeader():
		return text + m.waitingLeader()
	case !b.status.Initialized:
		return text + "its leader has not committed the first log entry yet"
	}
	here := append(m.namesIn(m.s.Cluster), m.cfg.Self.Name)
	text += fmt.Sprintf("it needs %d processes (Expect) and has %d: %s", m.s.Spec.Expect, len(here), quote(here))
	if more := m.s.Spec.Expect - len(here); more > 0 {
		return text + fmt.Sprintf("; it waits for %d more", more)
	}
	if !b.status.Confirmed {
		return text + "; its leader has not committed yet that this process is a member"
	}
	return text + "; its leader has not committed yet that the others are members"
}

// waitingLeader returns which voters are missing for an election.
func (m *Machine) waitingLeader() string {
	voters := m.s.Spec.Voters
	var missing []string
	unknown := 0
	for _, v := range voters {
		here := v == m.s.Server || slices.ContainsFunc(m.peers, func(p Sighting) bool { return p.Server == v && p.Cluster == m.s.Cluster })
		switch name, ok := m.names[v]; {
		case here:
		case ok:
			missing = append(missing, name)
		default:
			unknown++
		}
	}
	alive, quorum := len(voters)-len(missing)-unknown, len(voters)/2+1
	if alive >= quorum {
		return fmt.Sprintf("%d of its %d voters are alive and have to elect a leader", alive, len(voters))
	}
	names := quote(missing)
	switch {
	case unknown > 0 && len(missing) > 0:
		names += fmt.Sprintf(" and %d with unknown names", unknown)
	case unknown > 0:
		names = fmt.Sprintf("%d with unknown names", unknown)
	}
	// Without a DataDir, a restarted voter is a different server.
	action := "reconnect the missing voters: %s; if they have ended, restart this process"
	if m.cfg.Durable {
		action = "start or reconnect the missing voters: %s; if they are lost for good, restart this process with an empty DataDir"
	}
	return fmt.Sprintf("it has no leader, since only %d of its %d voters are alive and %d are needed; "+action, alive, len(voters), quorum, names)
}

// peerCounts counts the living processes that this process sees, itself included.
type peerCounts struct {
	free, bound []string // names of the processes without and with a cluster
	candidates  int      // number of free processes that may vote
	lower       int      // candidates with a lower name; all if this process may not vote
	lowest      string   // the lowest name counted in lower
}

func (m *Machine) countPeers() peerCounts {
	c := peerCounts{free: []string{m.cfg.Self.Name}}
	if m.mayVote {
		c.candidates++
	}
	for _, p := range m.peers { // sorted by name
		if !p.Cluster.IsZero() {
			c.bound = append(c.bound, p.Name)
			continue
		}
		c.free = append(c.free, p.Name)
		if !p.MayVote {
			continue
		}
		c.candidates++
		if !m.mayVote || p.before(m.self()) {
			if c.lower++; c.lower == 1 {
				c.lowest = p.Name
			}
		}
	}
	slices.Sort(c.free)
	return c
}

// duplicateName returns a name that two free processes have, or "".
func (c peerCounts) duplicateName() string {
	for i := range len(c.free) - 1 {
		if c.free[i] == c.free[i+1] {
			return c.free[i]
		}
	}
	return ""
}

// namesIn returns the names of the other living processes that belong to cluster.
func (m *Machine) namesIn(cluster wire.UUID) []string {
	var out []string
	for _, p := range m.peers {
		if p.Cluster == cluster {
			out = append(out, p.Name)
		}
	}
	return out
}

// learnNames records the names of the initial voters. Gossip forgets them some time after their
// death.
func (m *Machine) learnNames() {
	c := m.s.Spec
	if len(m.names) >= len(c.Voters) {
		return
	}
	if m.names == nil {
		m.names = map[wire.UUID]string{}
	}
	if c.Has(m.s.Server) {
		m.names[m.s.Server] = m.cfg.Self.Name
	}
	m.names[c.Inviter] = c.Name
	for _, p := range m.peers {
		if c.Has(p.Server) {
			m.names[p.Server] = p.Name
		}
	}
}

// quote returns the quoted names, at most maxNamed and the number of the others.
func quote(names []string) string {
	var b strings.Builder
	for i, name := range names {
		switch {
		case i == maxNamed && len(names) > maxNamed+1:
			fmt.Fprintf(&b, " and %d more", len(names)-i)
			return b.String()
		case i > 0:
			b.WriteString(", ")
		}
		fmt.Fprintf(&b, "%q", name)
	}
	if len(names) == 0 {
		return "none"
	}
	return b.String()
}
