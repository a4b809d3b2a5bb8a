package protocol

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// This file says why this process belongs to no open cluster yet. Package advice has the
// sentences, which users read in the error of Join, in the log and in Status.

// maxNamed bounds how many processes a text names.
const maxNamed = 7

// Cause says what a process waits for. The comments name the fields of Wait that belong to it.
type Cause uint8

// The causes.
const (
	NoCause Cause = iota // the cluster is open

	// The process belongs to no cluster.

	Starting        // the process has no View yet
	TooFewProcesses // the process sees the free processes Names, and needs Needed
	DuplicateName   // two free processes have Name
	NoneMayVote     // the free processes Names all have NoVote
	RollCall        // the caller's roll call has not passed
	Invitation      // Name is to invite it
	SilentAddress   // the process waits at most Limit for a listed address
	OwnTurn         // the process is about to invite the others
	Acceptances     // the process has invited Count processes, and waits at most Limit for Names
	Inviter         // the process has accepted the invitation of Name, and waits at most Limit
	Admission       // the process asks Name, the leader of an unopened Cluster, to let it join

	// The process joins an open Cluster.

	LeaderOfOpen   // the process waits for the leader Name
	NoLeaderOfOpen // the process sees the members Names, but no leader
	NoMemberOfOpen // the process sees no member, and gives up after Limit

	// The process belongs to an unopened Cluster.

	EndIsCommitted     // the process is about to give the cluster up
	CheckingLog        // the process stops Raft, to see whether it may give the cluster up
	Election           // Count of Voters are alive, which is a majority
	MissingVoters      // Count of Voters are alive; Names and Unnamed others are missing
	FirstEntry         // InitCluster is not committed
	TooFewFounders     // the cluster has Names, and needs Needed
	OwnConfirmation    // as before, but there are enough, and this process is not committed
	OtherConfirmations // as before, but others are not committed
)

// Wait says why a process belongs to no open cluster.
type Wait struct {
	Cause                          Cause
	Cluster                        wire.UUID
	Name                           string
	Names                          []string
	Count, Needed, Voters, Unnamed int
	Limit                          time.Duration
	Durable                        bool // this process has a DataDir

	// These may accompany the cause.
	Stranded    []string // members of a cluster that is not open and has no leader
	LastFailure string   // why the last round was aborted, or ""
	Difference  string   // how the Config of a peer has differed lately, or ""
}

// Wait returns what this process waits for before its cluster is open.
func (m *Machine) Wait() (w Wait) {
	switch {
	case m.s.Open:
		return w
	case m.s.Cluster.IsZero():
		w = m.waitFree()
	case m.s.Spec.IsZero():
		w = m.waitJoining()
	default:
		w = m.waitBound()
	}
	if m.now-m.differsAt < remindEvery {
		w.Difference = m.differs
	}
	return w
}

// waitFree is Wait for a process that belongs to no cluster.
func (m *Machine) waitFree() Wait {
	leader, isLed := m.lowestClusterLeader()
	switch {
	case m.round != nil:
		return Wait{Cause: Acceptances, Count: len(m.round.invited), Names: m.round.missing(), Limit: m.t.Invite}
	case !m.s.Accepted.IsZero():
		return Wait{Cause: Inviter, Name: m.s.Spec.Name, Limit: m.t.Withdraw}
	case isLed:
		return Wait{Cause: Admission, Cluster: leader.Cluster, Name: leader.Name}
	case !m.begun || !m.viewed && !m.cfg.Alone:
		return Wait{Cause: Starting}
	}
	c := m.countPeers()
	w := m.waitIdle(c)
	w.Stranded = c.bound
	w.LastFailure = m.failure
	return w
}

// waitIdle is Wait for a free process that has sent no invitation and has accepted none.
func (m *Machine) waitIdle(c peerCounts) Wait {
	switch {
	case len(c.free) < m.cfg.Expect:
		return Wait{Cause: TooFewProcesses, Names: c.free, Needed: m.cfg.Expect}
	case c.duplicateName() != "":
		return Wait{Cause: DuplicateName, Name: c.duplicateName()}
	case c.candidates == 0:
		return Wait{Cause: NoneMayVote, Names: c.free}
	case m.blocked && (m.turn || c.lower == 0):
		return Wait{Cause: RollCall}
	case c.lower > 0:
		return Wait{Cause: Invitation, Name: c.lowest}
	case m.unanswered && m.cfg.Expect == 1:
		return Wait{Cause: SilentAddress, Limit: m.t.NextInviter}
	case m.unanswered:
		return Wait{Cause: SilentAddress, Limit: m.t.Settle}
	}
	return Wait{Cause: OwnTurn}
}

// waitJoining is Wait for a process that has found an open cluster and is not a member yet.
func (m *Machine) waitJoining() Wait {
	if leader, led := m.leaderOf(m.s.Cluster); led {
		return Wait{Cause: LeaderOfOpen, Cluster: m.s.Cluster, Name: leader.Name}
	}
	var members []string
	for _, p := range m.peers {
		if p.Cluster == m.s.Cluster && p.Open {
			members = append(members, p.Name)
		}
	}
	if len(members) > 0 {
		return Wait{Cause: NoLeaderOfOpen, Cluster: m.s.Cluster, Names: members}
	}
	return Wait{Cause: NoMemberOfOpen, Cluster: m.s.Cluster, Limit: m.t.Joining}
}

// waitBound is Wait for a member of a cluster that is not open yet.
func (m *Machine) waitBound() Wait {
	b := &m.bound
	switch {
	case b.endedAt >= 0:
		return Wait{Cause: EndIsCommitted, Cluster: m.s.Cluster}
	case b.stopping:
		return Wait{Cause: CheckingLog, Cluster: m.s.Cluster}
	case !m.hasLeader():
		return m.waitForLeader()
	case !b.status.Initialized:
		return Wait{Cause: FirstEntry, Cluster: m.s.Cluster}
	}
	w := Wait{Cluster: m.s.Cluster, Names: append(m.namesIn(m.s.Cluster), m.cfg.Self.Name), Needed: m.s.Spec.Expect}
	switch {
	case len(w.Names) < w.Needed:
		w.Cause = TooFewFounders
	case !b.status.Confirmed:
		w.Cause = OwnConfirmation
	default:
		w.Cause = OtherConfirmations
	}
	return w
}

// waitForLeader says which voters are missing for an election.
func (m *Machine) waitForLeader() Wait {
	voters := m.s.Spec.Voters
	w := Wait{Cause: MissingVoters, Cluster: m.s.Cluster, Voters: len(voters), Needed: len(voters)/2 + 1, Durable: m.cfg.Durable}
	for _, v := range voters {
		isAlive := v == m.s.Server || slices.ContainsFunc(m.peers, func(p Member) bool { return p.Server == v && p.Cluster == m.s.Cluster })
		switch name, isNamed := m.names[v]; {
		case isAlive:
			w.Count++
		case isNamed:
			w.Names = append(w.Names, name)
		default:
			w.Unnamed++
		}
	}
	if w.Count >= w.Needed {
		w.Cause = Election
	}
	return w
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

// QuoteNames returns the quoted names, at most maxNamed and the number of the others.
func QuoteNames(names []string) string {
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
