package raftfsm

import (
	"errors"
	"fmt"

	"github.com/godistlock/distlock/internal/wire"
)

// Version is the greatest version of the log's format that this package reads and writes. A leader
// writes an entry of a new version only when it needs that version, and all voters and standbys
// read it. From then on snapshots have that version too.
const Version = wire.Format

// WitnessVersion is the first version that has SetWitness. Its snapshots have one more field.
const WitnessVersion = 2

// LimitsVersion is the first version in which the requests of one semaphore may have different
// limits.
const LimitsVersion = 3

// ExtendVersion is the first version that has Extend. In its snapshots, a grant that Extend has
// changed has one more field.
const ExtendVersion = 3

// Bounds of one log entry.
const (
	MaxEntry    = 8 << 20 // bytes
	MaxCommands = 16_384
)

// ErrVersion is matched when an entry or a snapshot was written by a later version of this package.
var ErrVersion = errors.New("written by a later version")

func versionError(what string, version, maxVersion uint64) error {
	return fmt.Errorf("%s of version %d, this process reads up to version %d: %w: upgrade this process", what, version, maxVersion, ErrVersion)
}

// Entry is the payload of one Raft log entry: commands that are applied in order, as one step.
type Entry struct {
	Version uint64
	Term    uint64 // the term of the proposer; commands are checked against the log's term
	// Wall is the leader's wall clock in µs since 1970. It is used for display and by RaiseFences.
	Wall     int64
	Commands []Command
}

// Command is one step of an Entry. All command types are declared below.
type Command interface {
	encode(w *wire.Writer)
}

type (
	// Ops applies operations of one session, in order.
	// Reply: CodeOK, or CodeSessionEnded if the session does not exist; no operation is applied then.
	Ops struct {
		Session uint64
		Ops     []wire.Op
	}

	// Create creates a session. A resent Create finds the same session. Reply: CodeOK with the
	// session, CodeNotOpen, CodeLimit, or CodeNameTaken with the session that has the name.
	Create struct{ wire.CreateSession }

	// Close ends a session at the request of its process. Reply: CodeOK, or CodeSessionEnded.
	Close struct{ Session uint64 }

	// Expire ends a session that the leader of Term has not heard from for one TTL. Reply: CodeOK, or
	// CodeStale if Term has ended or an entry other than Seen has renewed the session.
	Expire struct{ Session, Term, Seen uint64 }

	// InitCluster sets the ID and the settings of the cluster, once. With GracePeriod, the cluster
	// grants nothing until EndGracePeriod. Reply: CodeOK, CodeInvalid, or CodeStale if the cluster
	// already has an ID.
	InitCluster struct {
		Cluster     wire.UUID
		Expect      int // distinct servers that must confirm before the cluster opens
		Voters      int
		GracePeriod bool
		Durable     bool  // voters keep their logs on disk
		TTL         int64 // ms; the cluster's SessionTTL, see SetTTL
	}

	// ConfirmFounder records that a process has permanently accepted Cluster.
	// Reply: CodeOK, or CodeStale for another cluster.
	ConfirmFounder struct {
		Cluster, Server, Instance wire.UUID
		Name                      string
		// Clock is the wall clock of the process in µs since 1970. Fences start above the greatest Clock
		// of all founders.
		Clock        int64
		Predecessors []wire.UUID // open clusters that the process gave up, latest last
	}

	// EndGracePeriod ends the grace period, which the leader of Term has timed.
	// Reply: CodeOK, or CodeStale if Term or the grace period has ended.
	EndGracePeriod struct{ Term uint64 }

	// Dissolve permanently ends a cluster that has not opened. ConfirmFounder cannot open it later.
	// Reply: CodeOK, or CodeStale if the cluster has opened or has another ID.
	Dissolve struct{ Cluster wire.UUID }

	// UpdateTimers commits the remaining times that the leader of Term has measured. A remaining time
	// of 0 ends the grant or cooldown. Timers that were restarted or stopped in the meantime are
	// skipped. Reply: CodeOK, or CodeStale if Term has ended.
	UpdateTimers struct {
		Term   uint64
		Timers []Timer
	}

	// PassTime shortens all timers by the time that the leader of Term has measured since its
	// previous entry. It leaves at least 1 ms of each, because only UpdateTimers ends a timer. It is
	// valid in every version. Reply: CodeOK, or CodeStale if Term has ended.
	PassTime struct {
		Term    uint64
		Elapsed int64 // ms, at most 30 days
	}

	// Extend restarts the timer of the detached grant of Handle. It needs ExtendVersion. Reply:
	// CodeOK, CodeNotHeld if the grant has ended or is revoked, or CodeInvalid.
	Extend struct {
		Handle wire.Handle
		Time   int64 // ms, more than 0 and at most 30 days
	}

	// Bind binds Server to the name that its certificate proves. The leader proposes it before it adds
	// Server to the Raft configuration, or else as soon as possible. Reply: CodeOK (also if the
	// binding exists), CodeHeld if Server is bound to another name, CodeLimit, or CodeInvalid.
	Bind struct {
		Server wire.UUID
		Name   string
	}

	// Unbind removes the binding of Server, which the leader of Term saw leave the Raft configuration.
	// Reply: CodeOK, or CodeStale if Term has ended or Server is not bound.
	Unbind struct {
		Server wire.UUID
		Term   uint64
	}

	// EndDue ends the privilege of a due request (see queue.go), which the leader has timed.
	// Reply: CodeOK, or CodeStale if the request is no longer due with that number of moves.
	EndDue struct{ Session, Seq, Moves uint64 }

	// RejectDeadlock breaks the deadlock cycle that Links describes by rejecting the request of the
	// first edge. Reply: CodeOK, or CodeStale if an edge is no longer valid.
	RejectDeadlock struct{ Links []Edge }

	// SetTTL sets the cluster's SessionTTL. Sessions expire after the longer of the new and the
	// previous value, because processes may still rely on the previous value. The leader repeats the
	// command when no process does. Reply: CodeOK, CodeInvalid, or CodeStale if Term has ended.
	SetTTL struct {
		Term uint64
		TTL  int64 // ms
	}

	// Retire permanently ends an open cluster, which then grants no more locks.
	// Reply: CodeOK, or CodeStale if Term has ended or the cluster is not open.
	Retire struct{ Term uint64 }

	// RaiseFences raises the fence counter to the entry's Wall. Leaders propose it regularly,
	// because another cluster may have granted greater fences. Reply: CodeOK, or CodeStale if Term has
	// ended or the cluster is not open.
	RaiseFences struct{ Term uint64 }

	// SetWitness sets whether a leader needs the lease of a witness. It may precede InitCluster, and
	// needs WitnessVersion. Reply: CodeOK, CodeInvalid for an earlier version, or CodeStale if Term
	// has ended.
	SetWitness struct {
		Term uint64
		On   bool
	}

	// Noop does nothing. Its commit proves that the proposer is the leader.
	Noop struct{}
)

// MaxTimers is the maximum number of timers in one UpdateTimers.
const MaxTimers = 4096

// Timer is the running timer of a detached grant or a cooldown. The grant's fence and first key
// identify it.
type Timer struct {
	Key   string
	Fence uint64
	Armed uint64 // index of the entry that started the timer, as the leader saw it
	Left  int64  // ms
	Keys  int    // number of keys that the expiry frees; set only in a Result and in a View
}

// MaxLinks is the number of edges in the longest deadlock cycle that can be found.
const MaxLinks = 512

// Link is another name for Edge.
//
// Deprecated: Use Edge.
type Link = Edge

// Edge is one step of a deadlock cycle: a waiting request, and the grant that it waits for at Key.
// The request of the next edge was made under this grant.
type Edge struct {
	Session, Seq uint64
	Key          string
	Holder       wire.Origin
	Fence        uint64
}
