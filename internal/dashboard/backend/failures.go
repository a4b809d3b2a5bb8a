package backend

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/dashboard/diagnose"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/wire"
)

// Gossip reports a failure seconds late, and a cluster can be replaced sooner than that. This file
// dates each failure once for all panels, and keeps the failures that ended a cluster.

// failedAt estimates when m failed, which gossip has just reported.
func (r *recorder) failedAt(m gossip.Member, now time.Time) time.Time {
	return r.history.orFirstMissedProbe(m.Name, r.lastHeardFrom(m, now))
}

// lastHeardFrom estimates when m failed from its effect on Raft, or else from gossip's report.
func (r *recorder) lastHeardFrom(m gossip.Member, now time.Time) time.Time {
	at := cmp.Or(m.Since, now)
	isServer := m.Voter || m.Standby
	switch term, lost := r.host.Term(), r.leaderLost(); {
	case r.wasLeader(m, now):
		return r.deposed[m.Server]
	case isServer && !lost.IsZero():
		return r.absences.since(m, lost)
	case isServer && term != nil:
		if silent := term.UnresponsiveFor(m.Server, now); silent > leader.HeardWithin && now.Add(-silent).Before(at) {
			return now.Add(-silent)
		}
	}
	return at
}

// wasLeader reports whether m led until just before gossip reported it as gone.
func (r *recorder) wasLeader(m gossip.Member, now time.Time) bool {
	at, ok := r.deposed[m.Server]
	return ok && now.Sub(at) < detectionTime
}

// noteDeposed records when a leader was lost. Its successor may be lost too before gossip reports
// either of them.
func (r *recorder) noteDeposed(leader wire.UUID, at time.Time) {
	recent := map[wire.UUID]time.Time{leader: at}
	for earlier, lost := range r.deposed {
		if earlier != leader && at.Sub(lost) < detectionTime {
			recent[earlier] = lost
		}
	}
	r.deposed = recent
}

// setSuspects records when each member stopped answering gossip's probes. That is the only sign of
// a follower's failure on another follower, until gossip confirms it seconds later.
func (r *history) setSuspects(members []membership.Member, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	suspects := make(map[string]time.Time)
	for _, m := range members {
		if since, was := r.suspects[m.Name]; was && m.State != gossip.Alive {
			suspects[m.Name] = since
		} else if m.State == gossip.Suspect {
			suspects[m.Name] = now
		}
	}
	r.suspects = suspects
}

// orFirstMissedProbe returns at, or when the named member became a suspect if that was earlier.
func (r *history) orFirstMissedProbe(name string, at time.Time) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	if since, ok := r.suspects[name]; ok && since.Before(at) {
		return since
	}
	return at
}

// setFailed records when the named member failed. The zero time means that it is running.
func (r *history) setFailed(name string, at time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case at.IsZero():
		delete(r.failed, name)
	case r.failed == nil:
		r.failed = map[string]time.Time{name: at}
	default:
		r.failed[name] = at
	}
}

// forgetFailures drops the times of all failures, because this process has stopped following them.
func (r *history) forgetFailures() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed, r.suspects = nil, nil
}

// keepFailed forgets the failure times of the members that aren't listed any more.
func (r *history) keepFailed(isListed func(name string) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.failed, func(name string, _ time.Time) bool { return !isListed(name) })
}

// dateFailures gives the failed members in v the times of their events.
func (r *history) dateFailures(v *diagnose.Facts) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, m := range v.Members {
		if m.State == diagnose.Failed {
			v.Members[i].Since = cmp.Or(r.failed[m.Name], m.Since)
		}
	}
	for i, m := range v.Missing {
		v.Missing[i].Since = cmp.Or(r.failed[m.Name], m.Since)
	}
}

// latestFailures returns the events of the last few failures since the given time.
func (r *history) latestFailures(since time.Time) []diagnose.Note {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := slices.DeleteFunc(r.events.list(), func(e diagnose.Note) bool { return !e.IsFailure || e.At.Before(since) })
	return all[max(0, len(all)-maxPassedOn):]
}

const (
	// A survivor passes on at most maxPassedOn failures, which leaves room for the operators' actions.
	// They date from at most passedOnFor before the outage.
	maxPassedOn = maxActions / 2
	passedOnFor = 10 * time.Minute
)

// An ending follows the other voters of a cluster beyond its end, until it is clear which of them
// have survived. Only Run uses it.
type ending struct {
	cluster wire.UUID
	voters  map[wire.UUID]gossip.Member // the other voters, as gossip last listed them
	lost    time.Time                   // when the leader was lost; zero if there is one

	unclear []lostVoter // voters of earlier clusters
}

type lostVoter struct {
	gossip.Member
	lost time.Time
}

// watchEnding passes on the failures that have ended this server's cluster. The next leader may be
// a new process, which has seen none of them.
func (r *recorder) watchEnding(e *ending, now time.Time) {
	cluster := r.formation.Identity.ClusterID()
	if e.lost.IsZero() || cluster == e.cluster {
		e.lost = r.formation.leaderLostAt()
	}
	if cluster != e.cluster && len(e.voters) > 0 {
		lost := cmp.Or(e.lost, now)
		known := r.history.latestFailures(r.onWall(lost.Add(-passedOnFor)))
		for _, failure := range known {
			r.passOn(failure)
		}
		for _, m := range e.voters {
			hasEvent := !gossip.IsLive(m) && slices.ContainsFunc(known, func(n diagnose.Note) bool { return n.Member == m.Name })
			if !hasEvent {
				e.unclear = append(e.unclear, lostVoter{m, lost})
			}
		}
		clear(e.voters)
	}
	e.cluster = cluster
	// Raft's configuration decides who stays, because gossip drops a voter as soon as it restarts.
	if voters := r.formation.voters(); len(voters) > 0 && r.membersOf == cluster {
		maps.DeleteFunc(e.voters, func(server wire.UUID, _ gossip.Member) bool { return !voters[server] })
		for _, m := range r.members {
			if m.Voter && !m.Self && voters[m.Server] {
				e.voters[m.Server] = m.Member
			}
		}
	}
	e.unclear = slices.DeleteFunc(e.unclear, func(m lostVoter) bool {
		hasFailed, isClear := r.fateOf(m.Member)
		if hasFailed {
			r.passOn(diagnose.Note{At: r.onWall(m.lost), Level: diagnose.Warn, Text: "voter " + m.Name + " failed", Member: m.Name, IsFailure: true})
		}
		return isClear
	})
}

// passOn reports a failure to the next leader, and names this process as the source. A process that
// was paused or partitioned can't tell its own absence from the failure of the others.
func (r *recorder) passOn(failure diagnose.Note) {
	failure.Text = "as seen by " + r.cfg.Name + ", " + failure.Text
	r.ownNotes.add(failure)
}

// fateOf tells whether m, a voter of an earlier cluster, has failed or has moved on.
func (r *recorder) fateOf(m gossip.Member) (hasFailed, isClear bool) {
	if m.Leaving || m.State == gossip.Left {
		return false, true
	}
	all := r.peers.Gossip.Members()
	i := slices.IndexFunc(all, func(o gossip.Member) bool { return o.Instance == m.Instance })
	switch {
	case i >= 0 && (all[i].State == gossip.Left || gossip.IsLive(all[i]) && all[i].Cluster != m.Cluster):
		return false, true
	case i < 0 || !gossip.IsLive(all[i]):
		return true, true
	}
	hasRestarted := slices.ContainsFunc(all, func(o gossip.Member) bool { return o.Name == m.Name && gossip.IsLaterInstance(o, m) })
	return hasRestarted, hasRestarted
}
