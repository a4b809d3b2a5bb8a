package rules

import "time"

// A voter in memory restarts as a new server. So a memory cluster that has lost most of its voters
// can never elect a leader again, and its survivors must find that out and found the next one.

// firstProbeAfter delays the first probe of a process that has never found the leader, because many
// processes may start at once and keep each other busy.
const firstProbeAfter = 2 * time.Second

// Member is a snapshot of a process, as the recovery needs it.
type Member struct {
	Now time.Time

	HasCluster   bool // the process belongs to a cluster
	Joined       bool // that cluster has opened, as far as the process knows
	EndCommitted bool // the cluster was open, and the local log holds its end
	HasDataDir   bool
	ExpectsLogs  bool // missing voters can return with their logs

	LeaderlessFor time.Duration // 0 if the process knows a leader
	EverConnected bool          // the session of the process has had a leader
	SessionTTL    time.Duration // of the cluster

	Probing    bool          // the last probes of the voters have not ended
	NextProbe  time.Time     // the earliest time of the next probes
	FleetDelay time.Duration // spreads the probes of a large or busy fleet
}

// MemberState says how a process stands to its cluster.
type MemberState uint8

// The states of a member.
const (
	Free       MemberState = iota // the process belongs to no cluster
	Founding                      // the cluster has not opened
	Joined                        // the cluster is open, and a leader is known
	Leaderless                    // the cluster is open, and no leader is known
	Ending                        // the cluster has committed its end: giveup.EndCommitted
)

// State returns the state of m.
func (m Member) State() MemberState {
	switch {
	case !m.HasCluster:
		return Free
	case m.EndCommitted:
		return Ending
	case !m.Joined:
		return Founding
	case m.LeaderlessFor > 0:
		return Leaderless
	}
	return Joined
}

// RecoveryStep is what a member does about its leader in one tick.
type RecoveryStep uint8

// The steps of the recovery.
const (
	NoRecovery      RecoveryStep = iota
	RememberMembers              // a leader is known, so the list of members is up to date
	AwaitElection                // no leader is known, but it is too early for probes
	ProbeVoters                  // find out whether the cluster has ended
)

// Recovery returns the next step of m.
func (m Member) Recovery() RecoveryStep {
	// A founder in memory recovers too, because the other founders may have died before the cluster
	// opened. Founders with a DataDir can return.
	waitsForFounders := m.State() == Founding && m.HasDataDir
	switch {
	case m.State() == Free, waitsForFounders, m.Probing:
		return NoRecovery
	case m.LeaderlessFor == 0:
		return RememberMembers
	case m.Now.Before(m.NextProbe), m.LeaderlessFor < m.FleetDelay:
		return AwaitElection
	case !m.EverConnected && m.LeaderlessFor < firstProbeAfter:
		return AwaitElection
	}
	return ProbeVoters
}

// MayJoinOtherCluster reports whether m gives up its cluster for another one whose leader answers
// (giveup.OtherClusterLeads). It loses nothing then, because its locks have expired after a
// SessionTTL without a leader. A durable cluster stays, because it can resume with its locks.
func (m Member) MayJoinOtherCluster() bool {
	return !m.ExpectsLogs && m.LeaderlessFor >= m.SessionTTL
}

// EndedWhileStopped reports whether a process that starts with a log gives up the stored cluster
// (giveup.EndedWhileStopped). answers are those of the known addresses. inUse says that a lock of
// the stored cluster may still be held. A report of the end does not count then, because an
// operator may have called Reform by mistake in a minority partition.
func EndedWhileStopped(answers []Answer, inUse bool) bool {
	for _, a := range answers {
		if a.ReportsEnd() {
			return !inUse
		}
	}
	return false
}
