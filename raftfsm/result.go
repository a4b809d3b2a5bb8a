package raftfsm

import (
	"github.com/godistlock/distlock/internal/wire"
)

// Result is the output of applying one entry. It must not be modified.
type Result struct {
	Index, Term uint64
	// Err reports why the entry could not be applied. If it is non-nil, the fields below are empty
	// and, unless it matches ErrBroken, the state is unchanged.
	Err        error
	Replies    []Reply  // one per command
	Outcomes   []Routed // notifications for sessions about their requests, in order of occurrence
	Created    []uint64 // sessions that were created, or renewed by a retried Create
	Ended      []uint64 // sessions that were closed, expired or proven dead
	Notices    []Notice // why sessions terminated, and which keys were force-unlocked
	Armed      []Timer  // timers that were started or restarted
	Disarmed   []uint64 // fencing tokens of the timers that were stopped
	Wall       int64    // the entry's time on the leader's wall clock, in µs since 1970
	Events     []Event  // in order of occurrence; empty unless enabled by FSM.Watch
	HasBacklog bool     // work was deferred, so the leader must commit another entry
	// Opened reports whether this entry completed the cluster's formation, by confirming the last of
	// its founding processes. From then on, the cluster accepts sessions and, unless
	// View.InGracePeriod is true, grants locks.
	Opened bool
	// Ignored lists the lock requests that were resent after they had already finished. They have no
	// entry in Outcomes, so the leader has to respond to them itself.
	Ignored []wire.Origin
	// Revoked lists the fencing tokens of grants whose revocation has completed.
	Revoked []uint64
	// Persistent lists the IDs of the persistent locks that may have begun, changed or ended.
	Persistent []uint64
}

// NoticeKind is the kind of a Notice.
type NoticeKind uint8

const (
	SessionClosed  NoticeKind = iota + 1 // the process closed its session
	SessionExpired                       // timed out, or reported lost by its process
	SessionDead                          // a newer process proved that the session's owner is dead
	LockForced
)

// MaxCounted caps Notice.Locks to keep counting cheap.
const MaxCounted = 10_000

// Notice describes a change that matters to an operator. Replicas may differ in whether they know
// the Member of a detached grant; see Description.
type Notice struct {
	Kind    NoticeKind
	Member  string // owner of the terminated session, or of the oldest force-unlocked grant
	Locks   int    // locks that the session held when it terminated (see View.EachHeldBy)
	Key, By string // for LockForced: the key and the process that force-unlocked it

	Keys []string // for LockForced: all keys of that grant, if it has several
}

// Reply is the response to a command.
type Reply struct {
	Code    wire.Code
	Session uint64 // for Create: the new session, or the one that already has the name
	Text    string // human-readable explanation
}

// Routed is an outcome addressed to a session.
type Routed struct {
	Session uint64
	wire.Outcome
}

// EventType is the kind of an Event.
type EventType string

const (
	evQueued    EventType = wire.EventQueued
	evGranted   EventType = wire.EventGranted
	evReleased  EventType = wire.EventReleased
	evExpired   EventType = wire.EventExpired
	evForced    EventType = "forced"
	evMoved     EventType = "moved"
	evCancelled EventType = wire.EventCancelled
	evDetached  EventType = wire.EventDetached
)

// Event describes a change to a key.
type Event struct {
	Type   EventType
	Key    string
	Member string // the process that owns the request; "" for a detached grant
	Fence  uint64 // the grant's fencing token; 0 for a waiter
}
