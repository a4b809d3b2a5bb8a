package rules

import "time"

// This file decides whether the application may start in a process that is not ready.
//
// An orchestrator stops an old process for each new one that has started. If the locks work, a
// process that cannot join must therefore wait: with a wrong secret, the update would replace the
// whole cluster. If the locks are down, waiting protects nothing, and keeps the application down
// too. So the process starts only with evidence of an outage. No lock's safety depends on this.
//
// There is one more case. If a first install has a wrong Advertise, one process leads alone, and
// nobody can join it. Waiting would protect that leader from the update that corrects it. So the
// process also starts if the only recorded server answers at a listed address, but keeps failing at
// its advertised one. With several servers, locks may work for them, and the fault is more likely
// here. The process's own advertised address must work. Otherwise it has the leader's mistake, and
// would look healthy enough to outlive that leader in the update and become the next one.

// LeaderlessAfter is how long the listed addresses must show no leader. It is longer than an
// election, because a process that waits for hours will see one.
const LeaderlessAfter = 3 * time.Second

// UndialableAfter is how long the only server must fail at its advertised address. It outlasts the
// time that routes and firewall rules need to take effect for a new process.
const UndialableAfter = 10 * time.Second

// RecordState is what a process can read from a witness.
type RecordState uint8

// The states of the record.
const (
	RecordUnreadable RecordState = iota // the process has no witness, or its calls fail
	RecordAwaited                       // the first call has not ended
	RecordVacant                        // it is missing, or names no cluster that may run
	RecordInUse                         // it names a cluster
)

// Sighting is what one listed address shows of a leader.
type Sighting struct {
	Addr      string // "" if nothing is listed, or a lookup has never worked
	Answer    Answer
	HasLeader bool
}

// KnowALeader returns the addresses in answers whose Raft has a leader.
func KnowALeader(answers []Answer) (addrs []string) {
	for _, a := range answers {
		if !a.Leader.Leader.IsZero() {
			addrs = append(addrs, a.Addr)
		}
	}
	return addrs
}

// Sightings combines answers with the statements of those that KnowALeader. A statement can deny
// the leader, because Raft also elects leaders that have no lease, and those serve nobody.
func Sightings(answers, statements []Answer) (all []Sighting) {
	hasLeader := make(map[string]bool)
	for _, a := range statements {
		hasLeader[a.Addr] = a.Outcome != Accepted || a.Statement.Runs
	}
	for _, a := range answers {
		all = append(all, Sighting{Addr: a.Addr, Answer: a, HasLeader: hasLeader[a.Addr]})
	}
	return all
}

// Startup is a snapshot of a process whose application has not started.
type Startup struct {
	HasLeader      bool
	AwaitsGraceEnd bool // the leader has said when its grace period ends, and that is still to come

	Record    RecordState
	BeatEvery time.Duration // the interval at which a working leader writes the record
	NoBeatFor time.Duration // for so long, all reads have succeeded and shown the same beat
	Servers   int           // the voters and standbys in the record

	LeaderlessFor time.Duration // for so long, MayHideLeader has been false for each listed address
	// UndialableFor is how long the recorded leader has answered at a listed address, and failed at
	// its advertised one, while this process's own advertised address has worked.
	UndialableFor time.Duration
}

// StartupVerdict says whether the application starts, or else what it waits for.
type StartupVerdict uint8

// The verdicts.
const (
	AwaitReadiness StartupVerdict = iota // the process has a leader, so it will be ready
	AwaitRecord                          // a cluster may be beating
	AwaitAddresses                       // a cluster may run at the listed addresses
	LocksAreDown                         // the application starts without them
	// the application starts, so that an update can replace the leader
	LeaderIsUndialable
)

// Verdict decides.
func (s Startup) Verdict() StartupVerdict {
	isReadable := s.Record != RecordUnreadable
	missesTwoBeats := s.NoBeatFor >= 2*s.BeatEvery
	switch {
	case s.HasLeader && s.Record != RecordVacant: // also without beats, because its lease still lasts
		return AwaitReadiness
	case s.HasLeader && s.AwaitsGraceEnd: // a first cluster writes the record only then
		return AwaitReadiness
	case s.HasSoleServer() && s.UndialableFor >= UndialableAfter:
		return LeaderIsUndialable
	case s.Record == RecordAwaited, isReadable && !missesTwoBeats:
		return AwaitRecord
	case s.Record == RecordInUse:
		return LocksAreDown
	case s.LeaderlessFor < LeaderlessAfter: // a cluster may also run beside a vacant record
		return AwaitAddresses
	}
	return LocksAreDown
}

// HasSoleServer reports whether the record names a cluster with only one server.
func (s Startup) HasSoleServer() bool { return s.Record == RecordInUse && s.Servers == 1 }

// MayHideLeader reports whether a cluster that works may be behind the address of at.
func (s Startup) MayHideLeader(at Sighting) bool {
	switch at.Answer.Outcome {
	case Accepted:
		return at.HasLeader
	case NothingListens:
		return false
	case TimedOut, NoRoute, LookupFailed:
		// A firewall looks like a dead machine, so silence needs the record as a second sign.
		return s.Record != RecordVacant
	}
	return true
}
