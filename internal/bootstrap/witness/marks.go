package witness

import (
	"slices"

	"github.com/godistlock/distlock/internal/bootstrap/rules"
	"github.com/godistlock/distlock/internal/wire"
)

// A takeover need not wait for the lease if all servers of the old cluster are gone. But often no
// single process knows that of all of them.
//
// A mark says that a server will never lead again. Each process marks the servers of which it knows
// that itself. The marks add up in the record, so these processes need not run at the same time.

// MarkAsLeft returns the change that marks the servers ids. It is zero if r names none of them
// without a mark.
func (r Record) MarkAsLeft(ids ...wire.UUID) (c Change) {
	r.Servers = slices.Clone(r.Servers)
	for i, s := range r.Servers {
		if !s.Left && !s.ID.IsZero() && slices.Contains(ids, s.ID) {
			r.Servers[i].Left = true
			c = Change{Transition: MarkingAsLeft, Record: r}
		}
	}
	return c
}

// KnownGone returns the servers of the record that the process has given up, and those of the
// processes before it in its place.
func (f Facts) KnownGone() (gone []wire.UUID) {
	for _, s := range f.Seen.Servers {
		// The kernel cannot tell the IDs of one process apart, and the next one may be in the record.
		isPredecessor := s.Proof != f.Settings.Server.Proof && disproves(f.Statement(withoutLease), s)
		if isPredecessor || slices.Contains(f.GivenUp, s.ID) {
			gone = append(gone, s.ID)
		}
	}
	return gone
}

// GoneAfterLeaving is KnownGone for a process that has closed its lease for good.
func (f Facts) GoneAfterLeaving() []wire.UUID {
	return append(f.KnownGone(), f.Settings.Server.ID, f.Claim.Server)
}

// MayBeNamed reports whether the record may name one of GoneAfterLeaving without a mark.
func (f Facts) MayBeNamed() bool {
	return f.Claim.Fits(f.Seen) || f.Seen.MarkAsLeft(f.GoneAfterLeaving()...).Transition != NoTransition
}

// Marks returns the marks that the process writes after an inquiry with these answers. It writes
// none while the cluster has a leader, which removes the server, because each write fails a beat.
func (f Facts) Marks(answers []rules.Statement) Change {
	isLed := func(a rules.Statement) bool { return a.IsLed && a.Cluster == f.Seen.Cluster }
	if !f.Seen.namesAllServers() || slices.ContainsFunc(answers, isLed) {
		return Change{}
	}
	return f.Seen.MarkAsLeft(f.KnownGone()...)
}

// owesMarks reports whether the process may have to write Marks. A Veto does not excuse it, because
// the takeover of another process waits for them.
func (f Facts) owesMarks() bool {
	return f.Settings.MayVote && f.isLeaderless() && f.Marks(nil).Transition != NoTransition
}

// PresumedGone returns the servers with a mark or a termination report, and those whose removal the
// process has missed. A survivor gives its cluster up if these leave no majority, and do not
// answer.
func (f Facts) PresumedGone() (gone []wire.UUID) {
	for _, id := range f.Configuration {
		if _, isNamed := f.Seen.server(id); !isNamed && f.namesOwnCluster() && f.hasMissedTwoBeats() {
			gone = append(gone, id)
		}
	}
	for _, s := range f.Seen.Servers {
		if s.Left || f.isReportedTerminated(s) {
			gone = append(gone, s.ID)
		}
	}
	return gone
}
