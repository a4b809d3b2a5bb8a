package raftfsm

import (
	"fmt"
	"slices"

	"github.com/godistlock/distlock/internal/wire"
)

// This file applies the commands that start, configure and end the cluster.

// initCluster sets the ID and the settings of the cluster.
func (m *machine) initCluster(c InitCluster) Reply {
	switch {
	case !m.cluster.IsZero():
		return Reply{Code: wire.CodeStale, Text: fmt.Sprintf("the cluster is already initialized as %v", m.cluster)}
	case c.Cluster.IsZero() || !c.hasValidSettings():
		return Reply{Code: wire.CodeInvalid, Text: fmt.Sprintf("invalid settings: cluster %v, Expect %d, Voters %d, SessionTTL %d ms", c.Cluster, c.Expect, c.Voters, c.TTL)}
	}
	m.cluster = c.Cluster
	m.expect = c.Expect
	m.voters = c.Voters
	m.gracePeriod = c.GracePeriod
	m.durable = c.Durable
	m.ttl, m.previousTTL = c.TTL, c.TTL
	return Reply{}
}

func (c InitCluster) hasValidSettings() bool {
	validExpect := c.Expect >= 1 && c.Expect <= MaxExpect
	validVoters := c.Voters >= 1 && c.Voters <= MaxVoters
	return validExpect && validVoters && isTTL(c.TTL)
}

// isTTL reports whether ms is a valid SessionTTL.
func isTTL(ms int64) bool { return ms > 0 && ms <= wire.MaxHeldFor.Milliseconds() }

// setTTL sets the cluster's SessionTTL.
func (m *machine) setTTL(c SetTTL) Reply {
	switch {
	case !isTTL(c.TTL):
		return Reply{Code: wire.CodeInvalid, Text: fmt.Sprintf("invalid SessionTTL of %d ms", c.TTL)}
	case m.cluster.IsZero() || c.Term != m.term:
		return Reply{Code: wire.CodeStale}
	}
	m.ttl, m.previousTTL = c.TTL, m.ttl
	return Reply{}
}

// setWitness sets whether a leader needs a lease.
func (m *machine) setWitness(c SetWitness) Reply {
	switch {
	case m.format < WitnessVersion: // a snapshot would lose the value
		return Reply{Code: wire.CodeInvalid, Text: fmt.Sprintf("a witness needs version %d of the log", WitnessVersion)}
	case c.Term != m.term:
		return Reply{Code: wire.CodeStale}
	}
	m.witnessed = c.On
	return Reply{}
}

// confirmFounder counts a founder. The last founder opens the cluster, with fences above the clock
// of every founder.
func (m *machine) confirmFounder(c ConfirmFounder) Reply {
	switch {
	case m.cluster.IsZero() || c.Cluster != m.cluster:
		return Reply{Code: wire.CodeStale, Text: fmt.Sprintf("this is cluster %v, not %v", m.cluster, c.Cluster)}
	case m.clusterEnded:
		return Reply{Code: wire.CodeStale, Text: "the cluster has ended"}
	case c.Server.IsZero():
		return Reply{Code: wire.CodeInvalid, Text: "the founder has no server UUID"}
	case m.open:
		return Reply{}
	}
	m.clock = max(m.clock, min(c.Clock, maxClock))
	for _, s := range m.founders {
		if s == c.Server {
			return Reply{}
		}
	}
	m.founders = append(m.founders[:len(m.founders):len(m.founders)], c.Server)
	m.addPredecessors(c.Predecessors)
	if len(m.founders) >= m.expect {
		m.open = true
		m.founders = nil
		m.fence = max(m.fence, uint64(m.clock))
		m.res.Opened = true
	}
	return Reply{}
}

// addPredecessors records clusters that a founder has given up. It keeps the latest
// MaxPredecessors.
func (m *machine) addPredecessors(clusters []wire.UUID) {
	all := slices.Clone(m.predecessors)
	for _, c := range clusters {
		if !c.IsZero() && c != m.cluster && !slices.Contains(all, c) {
			all = append(all, c)
		}
	}
	m.predecessors = slices.Clone(all[max(0, len(all)-MaxPredecessors):])
}

// dissolve ends a cluster that never opened.
func (m *machine) dissolve(c Dissolve) Reply {
	if m.open || m.cluster.IsZero() || c.Cluster != m.cluster {
		return Reply{Code: wire.CodeStale}
	}
	m.clusterEnded = true
	return Reply{}
}

// retire ends an open cluster. Its locks stay held.
func (m *machine) retire(c Retire) Reply {
	if !m.open || c.Term != m.term {
		return Reply{Code: wire.CodeStale}
	}
	m.clusterEnded = true
	return Reply{}
}

// raiseFences raises the fence counter to the leader's clock and records the skipped range.
func (m *machine) raiseFences(c RaiseFences) Reply {
	if !m.open || c.Term != m.term {
		return Reply{Code: wire.CodeStale}
	}
	if to := uint64(max(0, min(m.wall, maxClock))); to > m.fence {
		all := append(slices.Clone(m.skipped), skippedRange{m.fence, to})
		m.skipped = all[max(0, len(all)-MaxSkippedRanges):]
		m.fence = to
	}
	return Reply{}
}

// endGracePeriod ends the grace period. All keys with waiters are already in the backlog.
func (m *machine) endGracePeriod(c EndGracePeriod) Reply {
	if !m.gracePeriod || c.Term != m.term {
		return Reply{Code: wire.CodeStale}
	}
	m.gracePeriod = false
	return Reply{}
}
