package rules

import "time"

// This file decides whether the application may start in a process that isn't ready. Lock safety
// doesn't depend on it.
//
// During a rolling update, the orchestrator stops an old process for each new one that starts. If
// locks are working, a process that can't join must therefore wait, or an update with the wrong
// secret would replace the whole cluster. If locks are already down, waiting protects nothing and
// keeps the application down as well. The process therefore only starts when it has evidence of an
// outage.
//
// There is one exception. If a first install has the wrong Advertise address, one process leads
// alone and nobody can join it. Waiting would shield that leader from the very update that fixes
// it. The process therefore also starts if the only recorded server responds at a seed address, but
// keeps failing at its advertised one. With several servers, locks may be working for them, and the
// problem is more likely on our side. Our own advertised address must work too. Otherwise we share
// the leader's mistake, and would look healthy enough to outlast it in the update and become the
// next leader.

// LeaderlessAfter is how long the seed addresses must show no leader before we assume an outage. It
// is longer than an election, because a process that waits for hours is bound to see an election,
// and must not mistake it for an outage.
const LeaderlessAfter = 3 * time.Second

// UndialableAfter is how long the only server must be unreachable at its advertised address before
// we assume that the address is wrong. It is longer than routes and firewall rules need to take
// effect for a new process.
const UndialableAfter = 10 * time.Second

// RecordState summarizes what a starting process has read from the witness.
type RecordState uint8

// The record's states, as far as startup is concerned.
const (
	RecordUnreadable RecordState = iota // the process has no witness, or its calls fail
	RecordAwaited                       // the first call hasn't returned yet
	RecordVacant                        // the record is missing, or names no running cluster
	RecordInUse                         // the record names a cluster that may be running
)

// Sighting is what one seed address revealed about a leader.
type Sighting struct {
	Addr      string // "" if the seed list is empty, or a lookup has never succeeded
	Answer    ProbeResult
	HasLeader bool
}

// KnowALeader returns the addresses of the responders whose Raft server has a leader.
func KnowALeader(answers []ProbeResult) (addrs []string) {
	for _, a := range answers {
		if !a.Leader.Leader.IsZero() {
			addrs = append(addrs, a.Addr)
		}
	}
	return addrs
}

// Sightings determines whether each probed process has a working leader. The first list holds the
// probe results. The second holds the responses to a follow-up request for a TakeoverStatus, sent
// to the processes that reported a Raft leader (see KnowALeader). The follow-up is needed because
// Raft can elect a leader that has no witness lease and so can't serve requests.
func Sightings(answers, statements []ProbeResult) (all []Sighting) {
	hasLeader := make(map[string]bool)
	for _, a := range statements {
		hasLeader[a.Addr] = a.Outcome != Accepted || a.TakeoverStatus.Runs
	}
	for _, a := range answers {
		all = append(all, Sighting{Addr: a.Addr, Answer: a, HasLeader: hasLeader[a.Addr]})
	}
	return all
}

// Startup describes a process whose application hasn't started yet.
type Startup struct {
	HasLeader bool
	// AwaitsGraceEnd means that the leader has announced when its grace period ends, and that time is
	// still in the future.
	AwaitsGraceEnd  bool
	HasUnknownLocks bool // the leader waits for Reform
	// AwaitsNotice means that the record was missing, and a cluster will start after a wait. That
	// is a first start rather than an outage, so the processes that it replaces should keep running.
	AwaitsNotice bool

	Record            RecordState
	HeartbeatInterval time.Duration // the interval at which a healthy leader writes the record
	NoHeartbeatFor    time.Duration // how long reads have kept succeeding without a new heartbeat
	Servers           int           // the number of voters and standbys in the record

	LeaderlessFor time.Duration // how long no seed address has shown any sign of a leader
	// UndialableFor is how long the recorded leader has been responding at a seed address but not at
	// its advertised one, while this process's own advertised address worked.
	UndialableFor time.Duration
}

// StartupVerdict indicates whether the application may start, or else what it is waiting for.
type StartupVerdict uint8

// The possible results of Startup.Verdict.
const (
	AwaitReadiness  StartupVerdict = iota // the process has a leader, so it will become ready
	AwaitRecord                           // a cluster may be writing heartbeats
	AwaitFirstStart                       // the record was missing, and no cluster may start yet
	AwaitAddresses                        // a cluster may be running at the seed addresses
	LocksAreDown                          // start the application without locks
	// LeaderIsUndialable means that the only server can't be reached at its advertised address. The
	// application starts anyway, so that a rolling update can replace that server.
	LeaderIsUndialable
)

// Verdict decides whether the application may start now.
func (s Startup) Verdict() StartupVerdict {
	isReadable := s.Record != RecordUnreadable
	missesTwoBeats := s.NoHeartbeatFor >= 2*s.HeartbeatInterval
	switch {
	case s.HasLeader && s.HasUnknownLocks:
		return LocksAreDown
	// Wait for readiness even if heartbeats have stopped, because the leader's lease is still valid.
	case s.HasLeader && s.Record != RecordVacant:
		return AwaitReadiness
	// A service's first cluster doesn't write heartbeats until its grace period is over, so a vacant
	// record doesn't indicate an outage yet.
	case s.HasLeader && s.AwaitsGraceEnd:
		return AwaitReadiness
	case s.HasSoleServer() && s.UndialableFor >= UndialableAfter:
		return LeaderIsUndialable
	case s.AwaitsNotice:
		return AwaitFirstStart
	case s.Record == RecordAwaited, isReadable && !missesTwoBeats:
		return AwaitRecord
	case s.Record == RecordInUse:
		return LocksAreDown
	case s.LeaderlessFor < LeaderlessAfter: // a cluster may be running despite a vacant record
		return AwaitAddresses
	}
	return LocksAreDown
}

// HasSoleServer reports whether the record names a cluster with only one server.
func (s Startup) HasSoleServer() bool { return s.Record == RecordInUse && s.Servers == 1 }

// MayHideLeader reports whether the result of probing a seed address leaves open the possibility
// that a working cluster is running there.
func (s Startup) MayHideLeader(at Sighting) bool {
	switch at.Answer.Outcome {
	case Accepted:
		return at.HasLeader
	case NothingListens:
		return false
	case TimedOut, NoRoute, LookupFailed:
		// A firewall looks just like a dead machine, so an unreachable address only rules out a leader if
		// the record is vacant too.
		return s.Record != RecordVacant
	}
	return true
}
