package witness

import (
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// Settings are the values of a process that the rules need.
type Settings struct {
	Server              Server
	Timeout, SessionTTL time.Duration
	MayVote             bool
	Alone               bool // the process has no Peers and no Discover
	HasDataDir          bool
	HasPlatform         bool
	ChoosesTimeout      bool // Timeout is only the default, and a platform allows a longer one
}

// Facts is a snapshot of a process that has a witness.
type Facts struct {
	Now      time.Time
	Settings Settings

	Seen Seen // the record, as the process has seen it last
	// Failing means that the last read has failed, or that the last swap has failed and no other
	// process has written since.
	Failing      bool
	Claim        Claim  // the last attempt of the process to take over
	Report       Report // the last answer of a leader, maybe of an earlier cluster
	Terminations TerminationReports

	MayWrite   bool        // the witness has answered one of its swaps without an error
	GivenUp    []wire.UUID // earlier server IDs of the process, whose Raft has stopped
	RollPassed bool        // NeedsRollCall is true, and its latest roll call has passed

	Membership
	Open            bool // the cluster of the process has opened
	HasGranted      bool // a leader has said that the grace period is over
	ExpectsLogs     bool // missing voters can return with their logs
	ReformConfirmed bool // an operator has confirmed that the recorded cluster has stopped

	Configuration []wire.UUID // the servers that its own Raft knows

	Leads   bool
	MayLead bool // the process is a voter or a standby, so it can become the leader
	Leaving bool
	// LeaderLost says since when its session has had no link to a leader, or is zero. Raft's leader
	// does not count, because that one may have no lease.
	LeaderLost time.Time
	// LeaderSilent says since when its Raft has heard no leader, or is zero. If a leader's machine
	// dies, that is seconds before LeaderLost.
	LeaderSilent time.Time
	FleetSize    int // the processes that gossip knows
}

// State says how a process stands to the record.
type State uint8

// The states of a process.
const (
	Unread   State = iota // no call has succeeded yet
	Watching              // the record names no cluster, another one, or one that has ended
	Claiming              // the record names a cluster that this process has yet to bootstrap
	Holding               // the record names the cluster of this process
)

// State returns the state of the process.
func (f Facts) State() State {
	switch {
	case !f.Seen.IsRead():
		return Unread
	case f.Claim.isOpen() && f.Claim.Cluster == f.Seen.Cluster: // also if the swap's reply was lost
		return Claiming
	case !f.Seen.Vacant() && f.namesOwnCluster():
		return Holding
	}
	return Watching
}

// Decides reports whether only the witness lets a process found a cluster. With Peers, the roll
// call decides while the record names no cluster, because one may run that has no witness.
func (f Facts) Decides() bool {
	isInUse := f.Seen.namesCluster() || f.Now.Before(f.Seen.UnchangedSince.Add(f.foreignRecordDelay()))
	return f.Settings.Alone || !f.Seen.IsRead() || isInUse
}

// NeedsRollCall reports whether a takeover follows a clean end, after which a cluster may have
// begun without the witness.
func (f Facts) NeedsRollCall() bool {
	return f.Seen.ShowsCleanEnd() && !f.Settings.Alone && !f.namesOwnCluster()
}

// SeesForeignCluster reports whether the process has seen another cluster beat, and has not been
// able to join it. The record may then belong to another service with the same Group.
func (f Facts) SeesForeignCluster() bool {
	return !f.hasLeader() && !f.Seen.ForeignRanAfter.Before(f.LeaderLost)
}

// HasJustSeenBeat reports whether the last call has shown that the recorded cluster has run since
// the process lost its leader.
func (f Facts) HasJustSeenBeat() bool {
	return !f.Seen.RanAfter.IsZero() && !f.Seen.RanAfter.Before(f.LeaderLost)
}

// foreignRecordDelay returns how much longer than others the process waits for the record. So the
// service that has used the record gets it back after a restart.
func (f Facts) foreignRecordDelay() time.Duration {
	if f.SeesForeignCluster() {
		return f.Settings.SessionTTL
	}
	return 0
}

// namesOwnCluster reports whether the process has a cluster, and the record names it.
func (f Facts) namesOwnCluster() bool { return !f.Cluster.IsZero() && f.Seen.Cluster == f.Cluster }

func (f Facts) hasLeader() bool { return f.LeaderLost.IsZero() }

func (f Facts) isLeaderless() bool { return !f.hasLeader() && !f.Leads }

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
