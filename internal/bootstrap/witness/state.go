package witness

import "slices"

// The witness stores one record outside the cluster, which names the cluster that may grant locks.
// The leader of that cluster renews its lease by rewriting the record: a beat. Other processes may
// set a flag in the record without renewing the lease: a mark.
//
// This file has the states of the record, and all transitions between them.

// RecordState says what a record allows to the next cluster.
type RecordState uint8

// The states of a record.
const (
	Blank    RecordState = iota // no cluster is named; the Owner, if any, is adding the witness
	Released                    // no cluster is named, and the Owner goes on without the witness
	InMemory                    // the named cluster has granted no lock that is on a disk
	Durable                     // the named cluster has granted locks that are on disks
	Stopped                     // like Durable, and all processes of its cluster are leaving
	Ended                       // all processes of its cluster have left, and no lock is held
)

// IsOneOf reports whether s is among states.
func (s RecordState) IsOneOf(states ...RecordState) bool { return slices.Contains(states, s) }

// isZero reports whether r stands for no record. Each stored one has at least MinTimeout.
func (r Record) isZero() bool { return r.Timeout == 0 }

// Vacant reports whether no cluster can have a lease from r.
func (r Record) Vacant() bool { return r.State.IsOneOf(Blank, Released, Ended) }

// IsDurable reports whether the cluster of r can bring its locks back from disks.
func (r Record) IsDurable() bool { return r.State.IsOneOf(Durable, Stopped) }

// HasEnded reports whether r shows a clean end: its cluster has shut down with no lock held.
func (r Record) HasEnded() bool { return r.State == Ended }

// Transition is a reason to write the record.
type Transition uint8

// The transitions.
const (
	NoTransition Transition = iota // nothing is written

	Reserving  // a cluster begins to add the witness: Cluster.Blank
	Beating    // Cluster.NextBeat
	Releasing  // Cluster.Released
	Ending     // Cluster.EndRecord
	TakingOver // Claim.Record

	Challenging   // a process announces a takeover, which the next beat cancels
	MarkingAsLeft // a process notes that a server will never lead again; see marks.go
	TestingAccess // a process writes the record unchanged, to test its write access
)

// KeepsBeat reports whether t changes at most a mark. It then gives no lease, and restarts no wait.
func (t Transition) KeepsBeat() bool {
	return t == Challenging || t == MarkingAsLeft || t == TestingAccess
}

// Change is one write of the record.
type Change struct {
	Transition Transition
	By         Cluster // of the writer; unused by TakingOver, Challenging and MarkingAsLeft
	Record     Record  // the writer sets Beat and Stamp, unless the Transition keeps them
}

// IsLegal reports whether c may replace was. The rules in the other files say when it is due.
func (c Change) IsLegal(was Seen) bool {
	from, to := was.State, c.Record.State
	isMark := was.Version != "" && to == from // it must not bring a deleted record back
	switch c.Transition {
	case Reserving:
		staysReleased := from == Released && to == Released
		return staysReleased || from.IsOneOf(Blank, InMemory, Ended) && to == Blank
	case Beating:
		return c.By.mayBeat(was.Record) && to.IsOneOf(InMemory, Durable, Stopped)
	case Releasing:
		return c.By.mayBeat(was.Record) && to == Released
	case Ending: // the end of one cluster says nothing about the locks of another
		isOwnEnd := c.By.hasEndedCleanly() && was.Cluster == c.By.ID
		return isOwnEnd && from == InMemory && to == Ended
	case TakingOver:
		return c.Record.Cluster != was.OwningCluster() && to == InMemory
	case Challenging:
		return isMark && !was.Vacant()
	case MarkingAsLeft:
		return isMark
	case TestingAccess:
		return isMark && was.OwningCluster() == c.By.ID
	}
	return false
}
