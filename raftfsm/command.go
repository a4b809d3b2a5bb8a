package raftfsm

import (
	"errors"
	"fmt"

	"github.com/godistlock/distlock/internal/wire"
)

// Version is the newest log format that this package can read and write. The first entry in a
// format also switches snapshots to that format.
const Version = wire.Format

// WitnessVersion is the version that introduced SetWitness. It adds one field to snapshots.
const WitnessVersion = 2

// LimitsVersion is the first version to allow different limits on the same semaphore.
const LimitsVersion = 3

// ExtendVersion is the log format version that introduced the Extend command. In snapshots, it adds
// one field to each grant whose expiry was set by Extend.
const ExtendVersion = 3

// RestoreVersion is the log format version that introduced the Restore command. In snapshots, it
// allows stand-ins.
const RestoreVersion = 4

// StandInVersion is the first log format version in which a stand-in keeps its holder's name and
// its start, can be adopted, and is a real cooldown if it stands in for one. It introduced the
// Merge command, and adds the holder's name to a stand-in's fields in snapshots. From this version
// on, every adoption issues a new token.
const StandInVersion = 5

// ValueVersion is the first log format version in which a stand-in keeps its value. It adds that
// field to the locks in Restore and Merge.
const ValueVersion = 6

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

	// Expire terminates a session that the leader hasn't heard from for a full TTL. Term is the
	// leader's term, and Seen is the SessionInfo.Renewed value that the leader observed. Reply:
	// CodeOK, or CodeStale if the term is over, the session is gone, or a later Create has renewed it.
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

	// ConfirmFounder records that a founder (one of the processes bootstrapping the cluster) has
	// permanently joined. Reply: CodeOK, CodeInvalid if the server ID is zero, or CodeStale if the
	// cluster ID doesn't match or the cluster has terminated.
	ConfirmFounder struct {
		Cluster, Server, Instance wire.UUID
		Name                      string
		// Clock is the process's wall clock in µs since 1970. Fencing tokens start above the highest
		// Clock among the founders.
		Clock        int64
		Predecessors []wire.UUID // formed clusters that the process abandoned, oldest first
	}

	// EndGracePeriod lets a new cluster start granting locks, once the leader has waited out the grace
	// period for holders from an earlier cluster. Term is the leader's term. Reply: CodeOK, or
	// CodeStale if the term or the grace period is already over.
	EndGracePeriod struct{ Term uint64 }

	// Dissolve permanently abandons a cluster that is still forming, so that ConfirmFounder can no
	// longer complete it. Reply: CodeOK, or CodeStale if the cluster has already formed or has a
	// different ID.
	Dissolve struct{ Cluster wire.UUID }

	// UpdateTimers commits the time left on the timers of detached grants and cooldowns, as measured
	// by the leader in the given term. A value of 0 expires the grant or cooldown. Timers that have
	// since been restarted or stopped are skipped. Reply: CodeOK, or CodeStale if the term is over.
	UpdateTimers struct {
		Term   uint64
		Timers []Timer
	}

	// PassTime advances all timers by the time that has elapsed since the leader's previous log entry,
	// as measured by the leader of the given term. It leaves every timer with at least 1 ms, because
	// only UpdateTimers may expire one. PassTime is valid in every log format version. Reply: CodeOK,
	// or CodeStale if the term is over.
	PassTime struct {
		Term    uint64
		Elapsed int64 // time to advance by, in ms; at most 30 days
	}

	// Extend resets the expiry of the detached grant identified by Handle. It requires ExtendVersion.
	// Reply: CodeOK, CodeNotHeld if the grant is gone or revoked, or CodeInvalid.
	Extend struct {
		Handle wire.Handle
		Time   int64 // ms until the grant expires; more than 0 and at most 30 days
	}

	// Restore creates stand-ins for an earlier cluster's locks (see restore.go). It requires
	// RestoreVersion. Reply: CodeOK, or CodeStale outside the grace period.
	Restore struct{ Locks []wire.Restored }

	// Merge is like Restore, but for the locks of a cluster that has lost a split brain, so it also
	// works after the grace period. It requires StandInVersion.
	Merge struct{ Locks []wire.Restored }

	// Bind ties a server ID to the name in that server's certificate. The leader normally proposes it
	// before adding the server to the Raft configuration, and otherwise as soon as possible afterward.
	// Reply: CodeOK (even if the binding already exists), CodeHeld if the ID is bound to a different
	// name, CodeLimit, or CodeInvalid.
	Bind struct {
		Server wire.UUID
		Name   string
	}

	// Unbind removes the binding between a server ID and its name. The leader proposes it after the
	// server leaves the Raft configuration. Reply: CodeOK, or CodeStale if the given term is over or
	// the server is not bound.
	Unbind struct {
		Server wire.UUID
		Term   uint64
	}

	// EndDue takes away the temporary priority that a starving multi-key request was given (see
	// queue.go). The leader proposes it when the priority times out. The Moves field, copied from
	// Due.Moves, identifies which period of priority to end. Reply: CodeOK, or CodeStale if that
	// period is already over.
	EndDue struct{ Session, Seq, Moves uint64 }

	// RejectDeadlock breaks a deadlock by rejecting the first request in the cycle. Links lists the
	// cycle's edges. Reply: CodeOK, or CodeStale if any edge is no longer valid.
	RejectDeadlock struct{ Links []Edge }

	// SetTTL sets the cluster's SessionTTL. Processes may still rely on the old TTL, so at first
	// sessions expire after the longer of the two TTLs. Once no process relies on the old TTL, the
	// leader commits the same command again, and only the new TTL applies. Reply: CodeOK, CodeInvalid,
	// or CodeStale if the given term is over.
	SetTTL struct {
		Term uint64
		TTL  int64 // the new SessionTTL in ms
	}

	// Retire permanently stops a formed cluster from granting locks. Reply: CodeOK, or CodeStale if
	// Term is over or the cluster is still forming.
	Retire struct{ Term uint64 }

	// RaiseFences advances the fencing token counter to Entry.Wall, which the leader sets to its wall
	// clock or to a higher token that it must overtake. A leader proposes the command at the start of
	// its term, and whenever another cluster may have issued higher tokens or the counter has fallen
	// far behind the clock. Reply: CodeOK, or CodeStale if the given term is over or the cluster is
	// still forming.
	RaiseFences struct{ Term uint64 }

	// SetWitness sets whether a leader needs a lease from the witness, an external store, in order to
	// serve requests. It may precede InitCluster. Reply: CodeOK, CodeInvalid if the log format is
	// older than WitnessVersion, or CodeStale if the given term is over.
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
	// Armed is the log index at which the timer was last started. UpdateTimers skips the timer if it
	// has been restarted since then.
	Armed uint64
	Left  int64 // time remaining in ms
	Keys  int   // number of keys freed on expiry; set only in a Result or View
}

// MaxLinks is the number of edges in the longest detectable deadlock cycle.
const MaxLinks = 512

// Edge is one step in a deadlock cycle: a waiting request and the grant blocking it on Key. The
// next edge's request was made while holding that grant.
type Edge struct {
	Session, Seq uint64
	Key          string
	Holder       wire.Origin
	Fence        uint64
}
