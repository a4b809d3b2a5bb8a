package witness

import (
	"slices"

	"github.com/godistlock/distlock/internal/bootstrap/rules"
	"github.com/godistlock/distlock/internal/wire"
)

// Before a takeover, a process asks all addresses that it knows. The answers can forbid the
// takeover, or allow it early.
//
// A process of a running cluster forbids it, because the record may be a copy, or may be left from
// an earlier use. That check needs an answer. So a process with the wrong record can still found a
// second cluster, if it knows no address of the running one, or if that one is cut off or paused.
// The same holds for a deleted record: the leader writes it again, but a process without Peers that
// starts before that founds a second cluster.
//
// Waiting for the WitnessTimeout protects the leases, and only the servers in a Complete record can
// lead with one. So no wait is needed if all of these are gone. Only a mark or the kernel proves
// that (see rules/liveness.go). The termination report of a platform can stand in for a proof.

// disproves reports whether a shows that s can never lead again. Either the process of s has died,
// or it has given up its cluster, and has taken another server ID. a must be younger than the read
// that has shown s, because otherwise s might be the later of the two IDs.
func disproves(a rules.Statement, s Server) bool {
	return a.Server != s.ID && a.Proof.ProvesDead(s.Proof)
}

// Disproved returns the servers of r that answers show to be gone.
func (r Record) Disproved(answers []rules.Statement) (gone []wire.UUID) {
	for _, s := range r.Servers {
		if slices.ContainsFunc(answers, func(a rules.Statement) bool { return disproves(a, s) }) {
			gone = append(gone, s.ID)
		}
	}
	return gone
}

// withoutLease is for a Statement that serves only as a proof of death, where no lease matters.
const withoutLease = false

// Statement returns what the process says to a candidate.
func (f Facts) Statement(hasLease bool) rules.Statement {
	couldLead := f.MayLead && hasLease
	runs := f.Open && (f.hasLeader() || couldLead)
	own := f.Settings.Server
	return rules.Statement{Server: own.ID, Cluster: f.Cluster, Proof: own.Proof, Runs: runs, IsLed: f.hasLeader()}
}

// MustInquire reports whether the process asks the others now. It has just read the record.
func (f Facts) MustInquire() bool {
	if f.veto() != NoVeto || f.State() == Claiming {
		return f.owesMarks()
	}
	return f.isOverdue() || f.disprovesOne() || f.allGone(nil)
}

// disprovesOne reports whether the process itself is a part of a proof of death. Only such a
// process looks for the rest, because a fleet can be large.
func (f Facts) disprovesOne() bool {
	return f.Seen.Complete && len(f.gone([]rules.Statement{f.Statement(withoutLease)})) > 0
}

// MayTakeOver reports whether the process takes over, after an inquiry that has got these answers.
func (f Facts) MayTakeOver(answers []rules.Statement) bool {
	if f.veto() != NoVeto || slices.ContainsFunc(answers, f.forbids) {
		return false
	}
	return f.isOverdue() || f.allGone(answers)
}

// forbids reports whether a comes from a cluster that must not be replaced. The last processes of a
// cluster that has ended may still have their lease.
func (f Facts) forbids(a rules.Statement) bool {
	hasEnded := f.Seen.HasEnded() && a.Cluster == f.Seen.Cluster
	return a.Runs && !hasEnded
}

// gone returns the servers whose end the process knows, or answers prove.
func (f Facts) gone(answers []rules.Statement) []wire.UUID {
	return append(f.KnownGone(), f.Seen.Disproved(answers)...)
}

// allGone reports whether no server of the recorded cluster can lead again. It stays false during
// the foreignRecordDelay.
func (f Facts) allGone(answers []rules.Statement) bool {
	gone := f.gone(answers)
	mayLead := func(s Server) bool {
		isProvenGone := s.Left || slices.Contains(gone, s.ID)
		hasAnswered := slices.ContainsFunc(answers, func(a rules.Statement) bool { return a.Server == s.ID })
		return !isProvenGone && (hasAnswered || !f.isReportedTerminated(s))
	}
	hasWaited := !f.Seen.UnchangedSince.Add(f.foreignRecordDelay()).After(f.Now)
	return f.Seen.namesAllServers() && hasWaited && !slices.ContainsFunc(f.Seen.Servers, mayLead)
}
