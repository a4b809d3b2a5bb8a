package witness

import (
	"time"
)

// This file says how the two times of the record rise and fall.

// LongTimeout is the W that bridges an outage of the witness of two minutes.
const LongTimeout = 3 * time.Minute

// Times are the bounds of one lease. The record has at least these for as long as it lasts.
type Times struct{ Timeout, SessionTTL time.Duration }

// Times returns the bounds that the process has configured.
func (s Settings) Times() Times { return Times{Timeout: s.Timeout, SessionTTL: s.SessionTTL} }

// Times returns the bounds that l wants for the beat that replaces was.
func (l Leader) Times(was Record) Times {
	t := Times{Timeout: l.Settings.Timeout, SessionTTL: max(l.Settings.SessionTTL, l.SessionTTL)}
	if l.Settings.ChoosesTimeout && l.affordsLongTimeout(was) {
		t.Timeout = max(t.Timeout, LongTimeout)
	}
	return t
}

// affordsLongTimeout reports whether no single failure makes a takeover wait for W. The platform
// must know each server. It cannot speak for a dead machine, so the majority must outlive any one.
func (l Leader) affordsLongTimeout(was Record) bool {
	voters := 0
	mostOnOne := 0
	byMachine := make(map[string]int)
	for _, p := range l.peers(was) {
		if p.Place.ID == "" {
			return false
		}
		if p.Votes {
			voters++
			byMachine[p.Place.Machine]++
			mostOnOne = max(mostOnOne, byMachine[p.Place.Machine])
		}
	}
	return voters-mostOnOne > voters/2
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
