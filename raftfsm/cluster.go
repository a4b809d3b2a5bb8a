package raftfsm

import (
	"fmt"
	"slices"

	"github.com/godistlock/distlock/internal/wire"
)

// This file applies the commands that bootstrap, configure and terminate the cluster.

// initCluster sets the cluster's ID and settings. It succeeds only once.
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

// setWitness sets whether a leader needs a lease from the witness, an external store, in order to
// serve requests.
func (m *machine) setWitness(c SetWitness) Reply {
	switch {
	case m.format < WitnessVersion: // older snapshots can't store the witness setting
		return Reply{Code: wire.CodeInvalid, Text: fmt.Sprintf("a witness needs version %d of the log", WitnessVersion)}
	case c.Term != m.term:
		return Reply{Code: wire.CodeStale}
	}
	m.witnessed = c.On
	return Reply{}
}

// confirmFounder records that a founder (one of the processes bootstrapping the cluster) has
// permanently joined. Once the expected number of distinct founders have confirmed, the cluster is
// formed (m.open).
//
// A new cluster doesn't have its predecessor's token counter, so it starts counting from the
// highest wall clock, in µs, that any founder reported. One founder with a slow clock therefore
// can't make fencing tokens go backward.
func (m *machine) confirmFounder(c ConfirmFounder) Reply {
	switch {
	case m.cluster.IsZero() || c.Cluster != m.cluster:
		return Reply{Code: wire.CodeStale, Text: fmt.Sprintf("this is cluster %v, not %v", m.cluster, c.Cluster)}
	case m.terminated:
		return Reply{Code: wire.CodeStale, Text: "the cluster has ended"}
	case c.Server.IsZero():
		return Reply{Code: wire.CodeInvalid, Text: "the founder has no server UUID"}
	case m.open:
		return Reply{}
	}
	m.clock = max(m.clock, min(c.Clock, maxClock))
	if slices.Contains(m.founders, c.Server) {
		return Reply{}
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

// addPredecessors records the IDs of earlier clusters that a founder of this cluster abandoned. It
// keeps at most MaxPredecessors IDs, dropping the oldest.
func (m *machine) addPredecessors(clusters []wire.UUID) {
	all := slices.Clone(m.predecessors)
	for _, c := range clusters {
		if !c.IsZero() && c != m.cluster && !slices.Contains(all, c) {
			all = append(all, c)
		}
	}
	m.predecessors = slices.Clone(all[max(0, len(all)-MaxPredecessors):])
}

// dissolve terminates a cluster that is still forming.
//
// Invariant: a dissolved cluster never grants a lock, so its founders can safely join another one.
// If Dissolve races with the last ConfirmFounder, log order picks the winner: dissolve fails once
// the cluster has formed, and confirmFounder fails once it has terminated.
func (m *machine) dissolve(c Dissolve) Reply {
	if m.open || m.cluster.IsZero() || c.Cluster != m.cluster {
		return Reply{Code: wire.CodeStale}
	}
	m.terminated = true
	return Reply{}
}

// retire terminates a formed cluster. It stops further grants but doesn't release existing ones.
func (m *machine) retire(c Retire) Reply {
	if !m.open || c.Term != m.term {
		return Reply{Code: wire.CodeStale}
	}
	m.terminated = true
	return Reply{}
}

// raiseFences advances the token counter to the leader's wall clock and records the range it
// skipped. It never moves the counter backward, even if the leader's clock is behind.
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

// endGracePeriod lets the cluster start granting locks. Requests that queued during the grace
// period need no special handling. Their keys are already in the backlog of keys to serve (see
// enqueue), which serveAll starts processing at the end of this log entry.
func (m *machine) endGracePeriod(c EndGracePeriod) Reply {
	if !m.gracePeriod || c.Term != m.term {
		return Reply{Code: wire.CodeStale}
	}
	m.gracePeriod = false
	return Reply{}
}
