package raftfsm

import (
	"errors"
	"fmt"

	"github.com/godistlock/distlock/internal/wire"
)

// Version is the newest log format this package can read and write. A leader uses a new version
// only once it needs to and all voters and standbys support it. Snapshots use that version from
// then on.
const Version = wire.Format

// WitnessVersion is the version that introduced SetWitness. It adds one field to snapshots.
const WitnessVersion = 2

// LimitsVersion is the first version to allow different limits on the same semaphore.
const LimitsVersion = 3

// ExtendVersion is the version that introduced Extend. It adds one snapshot field to extended
// grants.
const ExtendVersion = 3

// Limits on a single log entry.
const (
	MaxEntry    = 8 << 20 // maximum encoded size in bytes
	MaxCommands = 16_384
)

// ErrVersion indicates that an entry or snapshot was written by a newer version of this package.
var ErrVersion = errors.New("written by a later version")

func versionError(what string, version, maxVersion uint64) error {
	return fmt.Errorf("%s of version %d, this process reads up to version %d: %w: upgrade this process", what, version, maxVersion, ErrVersion)
}

// Entry is the payload of a Raft log entry. Its commands are applied in order, as a single step.
type Entry struct {
	Version uint64
	// Term is the Raft term in which the entry was proposed. Commands are checked against the term of
	// the Raft log entry, not against this field.
	Term uint64
	// Wall is the leader's wall clock in µs since 1970. It is used for display and by RaiseFences.
	Wall     int64
	Commands []Command
}

// Command is one step of an Entry. All command types are declared below.
type Command interface {
	encode(w *wire.Writer)
}

type (
	// Ops applies a session's operations in order. Reply: CodeOK, or CodeSessionEnded if the session
	// does not exist, in which case nothing is applied.
	Ops struct {
		Session uint64
		Ops     []wire.Op
	}

	// Create creates a session. It is idempotent. Reply: CodeOK with the session, CodeNotOpen,
	// CodeLimit, or CodeNameTaken with the session that is using the name.
	Create struct{ wire.CreateSession }

	// Close closes a session at its owner's request. Reply: CodeOK or CodeSessionEnded.
	Close struct{ Session uint64 }

	// Expire expires a session that the leader of Term hasn't heard from for a full TTL. Seen is the
	// SessionInfo.Renewed value that the leader observed. Reply: CodeOK, or CodeStale if Term is over,
	// the session is gone, or a later Create has renewed it.
	Expire struct{ Session, Term, Seen uint64 }

	// InitCluster initializes the cluster's ID and settings. If GracePeriod is set, no locks are
	// granted until EndGracePeriod. Reply: CodeOK, CodeInvalid, or CodeStale if the cluster already
	// has an ID.
	InitCluster struct {
		Cluster     wire.UUID
		Expect      int // distinct servers that must confirm before the cluster is formed
		Voters      int
		GracePeriod bool
		Durable     bool  // voters keep their logs on disk
		TTL         int64 // the cluster's initial SessionTTL in ms
	}

	// ConfirmFounder records that a process has permanently accepted Cluster. Reply: CodeOK,
	// CodeInvalid if Server is zero, or CodeStale if this is another cluster or it has terminated.
	ConfirmFounder struct {
		Cluster, Server, Instance wire.UUID
		Name                      string
		// Clock is the process's wall clock in µs since 1970. Fencing tokens start above the highest
		// Clock among the founders.
		Clock        int64
		Predecessors []wire.UUID // formed clusters that the process abandoned, oldest first
	}

	// EndGracePeriod lifts the grace period, as timed by the leader of Term. Reply: CodeOK, or
	// CodeStale if Term or the grace period is already over.
	EndGracePeriod struct{ Term uint64 }

	// Dissolve permanently abandons a cluster that is still forming, so that ConfirmFounder can no
	// longer complete it. Reply: CodeOK, or CodeStale if the cluster has already formed or has a
	// different ID.
	Dissolve struct{ Cluster wire.UUID }

	// UpdateTimers commits the time left on each timer, as measured by the leader of Term. A value of
	// 0 expires the grant or cooldown. Timers that have since been restarted or stopped are skipped.
	// Reply: CodeOK, or CodeStale if Term is over.
	UpdateTimers struct {
		Term   uint64
		Timers []Timer
	}

	// PassTime advances all timers by the time elapsed on the leader of Term since its previous entry.
	// Each keeps at least 1 ms, because only UpdateTimers may expire a timer. PassTime is valid in
	// every version. Reply: CodeOK, or CodeStale if Term is over.
	PassTime struct {
		Term    uint64
		Elapsed int64 // ms, at most 30 days
	}

	// Extend resets the expiry of the detached grant identified by Handle. It requires ExtendVersion.
	// Reply: CodeOK, CodeNotHeld if the grant is gone or revoked, or CodeInvalid.
	Extend struct {
		Handle wire.Handle
		Time   int64 // ms, more than 0 and at most 30 days
	}

	// Bind binds Server to the name in its certificate. The leader proposes it before adding Server to
	// the Raft configuration or, failing that, as soon as possible. Reply: CodeOK (even if the binding
	// already exists), CodeHeld if Server is bound to a different name, CodeLimit, or CodeInvalid.
	Bind struct {
		Server wire.UUID
		Name   string
	}

	// Unbind removes Server's binding after the leader of Term sees it leave the Raft configuration.
	// Reply: CodeOK, or CodeStale if Term is over or Server is not bound.
	Unbind struct {
		Server wire.UUID
		Term   uint64
	}

	// EndDue takes away the priority that a starving multi-key request was given (see queue.go), once
	// the leader has timed that priority out. Reply: CodeOK, or CodeStale if the request no longer has
	// priority or its move count differs from Moves.
	EndDue struct{ Session, Seq, Moves uint64 }

	// RejectDeadlock breaks the deadlock cycle in Links by rejecting the first edge's request. Reply:
	// CodeOK, or CodeStale if any edge is no longer valid.
	RejectDeadlock struct{ Links []Edge }

	// SetTTL sets the cluster's SessionTTL. Processes may still rely on the old value, so sessions
	// expire after the longer of the two. Once no process does, the leader commits the same command
	// again to discard the old value. Reply: CodeOK, CodeInvalid, or CodeStale if Term is over.
	SetTTL struct {
		Term uint64
		TTL  int64 // the new SessionTTL in ms
	}

	// Retire permanently stops a formed cluster from granting locks. Reply: CodeOK, or CodeStale if
	// Term is over or the cluster is still forming.
	Retire struct{ Term uint64 }

	// RaiseFences advances the fencing token counter to the entry's Wall. A leader proposes it at the
	// start of its term, and whenever another cluster may have issued higher tokens or the counter has
	// fallen far behind the clock. Reply: CodeOK, or CodeStale if Term is over or the cluster is still
	// forming.
	RaiseFences struct{ Term uint64 }

	// SetWitness sets whether leaders need a witness lease. It requires WitnessVersion and may precede
	// InitCluster. Reply: CodeOK, CodeInvalid for an older version, or CodeStale if Term is over.
	SetWitness struct {
		Term uint64
		On   bool
	}

	// Noop does nothing. Committing it proves that the proposer is the leader.
	Noop struct{}
)

// MaxTimers is the maximum number of timers in one UpdateTimers.
const MaxTimers = 4096

// Timer is a running timer for a detached grant or cooldown, identified by the grant's fencing
// token and first key.
type Timer struct {
	Key   string
	Fence uint64
	Armed uint64 // index of the entry that last started the timer, as seen by the leader
	Left  int64  // time remaining in ms
	Keys  int    // number of keys freed on expiry; set only in a Result or View
}

// MaxLinks is the number of edges in the longest detectable deadlock cycle.
const MaxLinks = 512

// Link is an alias for Edge.
//
// Deprecated: Use Edge.
type Link = Edge

// Edge is one step in a deadlock cycle: a waiting request and the grant blocking it on Key. The
// next edge's request was made while holding that grant.
type Edge struct {
	Session, Seq uint64
	Key          string
	Holder       wire.Origin
	Fence        uint64
}
