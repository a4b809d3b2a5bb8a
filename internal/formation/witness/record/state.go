package record

import (
	"slices"
	"time"
)

// This file defines the record's states and all transitions between them.
//
// The witness stores a single record outside the cluster, naming the cluster that may grant locks.
// That cluster's leader renews its lease by rewriting the record, which is called a heartbeat.
// Other processes may add a challenge or a tombstone, neither of which renews the lease.

// RecordState is the state of the cluster in the record. It determines what a cluster that wants to
// replace it may do.
type RecordState uint8

// The record's states. Change.IsLegal defines the transitions between them.
const (
	Blank    RecordState = iota // no cluster is named; Record.Owner, if set, is adding the witness
	Released                    // no cluster is named; Record.Owner runs without the witness
	InMemory                    // the named cluster has no locks on disk
	Durable                     // the named cluster has granted locks that are on disk
	Stopped                     // the named cluster is durable, and all its processes are leaving
	Ended                       // clean shutdown: all processes left, and no lock is held
)

// IsOneOf reports whether s is among states.
func (s RecordState) IsOneOf(states ...RecordState) bool { return slices.Contains(states, s) }

// isZero reports whether r represents the absence of a record. A stored record always has a Timeout
// of at least MinTimeout.
func (r Record) isZero() bool { return r.Timeout == 0 }

// Vacant reports whether r gives no cluster a lease.
func (r Record) Vacant() bool { return r.State.IsOneOf(Blank, Released, Ended) }

// IsDurable reports whether the recorded cluster can recover its locks from disk.
func (r Record) IsDurable() bool { return r.State.IsOneOf(Durable, Stopped) }

// HasEnded reports whether r records a clean shutdown: its cluster terminated with no locks held.
func (r Record) HasEnded() bool { return r.State == Ended }

// GracePeriod returns how long a cluster that takes over from r waits before its first grant.
func (r Record) GracePeriod() time.Duration { return max(r.SessionTTL, r.Detached.Short) }

// Transition is a reason to write the record.
type Transition uint8

// The kinds of write. Where a comment names a method, that method builds the new record.
const (
	NoTransition Transition = iota // nothing is written

	Reserving  // a cluster starts adding the witness (see Cluster.Blank)
	Beating    // the leader writes a heartbeat (see Cluster.NextHeartbeat)
	Releasing  // a cluster stops using the witness (see Cluster.Released)
	Ending     // a cluster records its clean shutdown (see Cluster.EndRecord)
	TakingOver // a process replaces the recorded cluster with a new one (see Claim.Record)
	Noticing   // a process notes that the record has gone missing (see Record.Notice)

	Challenging   // a candidate announces a takeover; the next heartbeat cancels it
	MarkingAsLeft // a process adds tombstones; see tombstones.go
	TestingAccess // a process rewrites the record unchanged, to test its write access
)

// KeepsHeartbeat reports whether t leaves the recorded heartbeat as it is, changing at most
// Record.Challenged or the servers' Left flags. Such a write confers no lease, and doesn't restart
// any process's wait for a takeover.
func (t Transition) KeepsHeartbeat() bool {
	return t == Challenging || t == MarkingAsLeft || t == TestingAccess
}

// Change is one write of the record.
type Change struct {
	Transition Transition
	By         Cluster // the writer's cluster; unused by TakingOver, Challenging and MarkingAsLeft
	// Record is the new record. The code that performs the swap fills in Beat and Nonce, unless
	// Transition.KeepsHeartbeat is true.
	Record Record
}

// IsLegal reports whether the change may be written over the given observed record. It only checks
// the state transition. The other files in this package decide when a change is due.
func (c Change) IsLegal(was ObservedRecord) bool {
	from, to := was.State, c.Record.State
	// A write that only announces a takeover, marks servers as gone or tests write access must keep
	// the record's state, and must not recreate a deleted record.
	isMark := !was.IsMissing() && to == from
	switch c.Transition {
	case Reserving:
		staysReleased := from == Released && to == Released
		return staysReleased || from.IsOneOf(Blank, InMemory, Ended) && to == Blank
	case Beating:
		return c.By.mayHeartbeat(was.Record) && to.IsOneOf(InMemory, Durable, Stopped)
	case Releasing:
		return c.By.mayHeartbeat(was.Record) && to == Released
	// A cluster may only record a clean shutdown over its own record, because its shutdown implies
	// nothing about another cluster's locks.
	case Ending:
		isOwnEnd := c.By.hasEndedCleanly() && was.Cluster == c.By.ID
		return isOwnEnd && from == InMemory && to == Ended
	case TakingOver:
		return c.Record.Cluster != was.OwningCluster() && to == InMemory
	case Noticing:
		isFirst, isChallenge := was.MayHideCluster() && !was.IsNotice(), was.behindNotice && c.Record.Challenged
		return (isFirst || isChallenge) && c.Record.IsNotice()
	case Challenging:
		return isMark && !was.Vacant()
	case MarkingAsLeft:
		return isMark
	case TestingAccess:
		return isMark && was.OwningCluster() == c.By.ID
	}
	return false
}
