package witness

import (
	"time"
)

// The record tells a next cluster how long to wait: for the WitnessTimeout, W, until the lease has
// ended, and for the SessionTTL until the locks have. If one of them fell too early, the next
// cluster would grant a lock that is still held.
//
// This file says how the two times of the record rise and fall.

// LongTimeout is the W that bridges an outage of the witness of two minutes.
const LongTimeout = 3 * time.Minute

// minVoterAge is how long all voters must have run before W rises to LongTimeout. W takes minutes
// to fall again, so it must not rise for voters that are about to go: the extra pod in a rollout of
// two replicas, or the pods of a crash loop. A long W stays beside new voters, because otherwise
// each rollout would end the bridge over an outage of the witness.
const minVoterAge = time.Minute

// maxVacancy is how long a voter that was dropped for its silence still counts for LongTimeout.
// Kubernetes replaces the pod of a dead node after five minutes, and the locks must outlast an
// outage of the witness meanwhile.
const maxVacancy = 10 * time.Minute

// Times are the bounds of one lease. The record has at least these for as long as it lasts.
type Times struct{ Timeout, SessionTTL time.Duration }

// Times returns the bounds that the process has configured.
func (s Settings) Times() Times { return Times{Timeout: s.Timeout, SessionTTL: s.SessionTTL} }

// Times returns the bounds that l wants for the beat that replaces was.
func (l Leader) Times(was Record) Times {
	t := Times{Timeout: l.Settings.Timeout, SessionTTL: max(l.Settings.SessionTTL, l.SessionTTL)}
	mayBeLong := was.Timeout >= LongTimeout || l.YoungestVoterAge >= minVoterAge
	if l.Settings.ChoosesTimeout && mayBeLong && l.affordsLongTimeout(was) {
		t.Timeout = max(t.Timeout, LongTimeout)
	}
	return t
}

// affordsLongTimeout reports whether no single failure makes a takeover wait for W. The platform
// must know each server. It cannot speak for a dead machine, so the majority must outlive any one.
// A replacement that is awaited counts as a voter on a machine of its own. Zones play no part.
func (l Leader) affordsLongTimeout(was Record) bool {
	mostOnOne := 0
	byMachine := make(map[string]int)
	for _, p := range l.peers(was) {
		if p.Platform.ID == "" {
			return false
		}
		if p.Votes {
			byMachine[p.Platform.Machine]++
			mostOnOne = max(mostOnOne, byMachine[p.Platform.Machine])
		}
	}
	voters := l.voters()
	if !l.voterMissingSince(was).IsZero() {
		voters = l.WantedVoters
	}
	return voters-mostOnOne > voters/2
}

// voters counts the leader and the other voters.
func (l Leader) voters() int {
	count := 1
	for _, p := range l.OtherServers {
		if p.Votes {
			count++
		}
	}
	return count
}

// voterMissingSince returns ShrunkAt for the beat that replaces was. A vacancy only keeps the long
// W, and never causes it.
func (l Leader) voterMissingSince(was Record) time.Time {
	since := later(was.ShrunkAt, l.ShrunkAt)
	isRecent := l.Clock.Sub(since).Abs() < maxVacancy // an earlier leader's clock may be ahead
	if !isRecent || l.voters() >= l.WantedVoters || was.Timeout < LongTimeout {
		return time.Time{}
	}
	return since
}

// recordedTimes returns the times of the beat with which l replaces was. They rise at once. They
// fall when all leases with other times have ended, and the locks of earlier clusters too.
func (c Cluster) recordedTimes(was Record, l Leader) Times {
	t := l.Times(was)
	if l.SteadyFor >= was.Timeout && !c.InGracePeriod && !l.HasOldMember {
		return t
	}
	return Times{Timeout: max(t.Timeout, was.Timeout), SessionTTL: max(t.SessionTTL, was.SessionTTL)}
}
