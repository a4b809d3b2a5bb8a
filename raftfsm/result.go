package raftfsm

import (
	"github.com/godistlock/distlock/internal/wire"
)

// Result is the output of applying one entry. It must not be modified.
type Result struct {
	Index, Term uint64
	// Err is the reason why the entry could not be applied. The state is then unchanged, and the
	// fields below are empty.
	Err        error
	Replies    []Reply  // one for each command
	Outcomes   []Routed // in order of occurrence; none for a session that had ended by then
	Created    []uint64 // sessions that were created, or renewed by a resent Create
	Ended      []uint64 // sessions that have ended
	Notices    []Notice // why sessions have ended, and which locks were forced
	Armed      []Timer  // timers that were started or restarted
	Disarmed   []uint64 // fences of the timers that were stopped
	Wall       int64    // µs since 1970 on the leader's wall clock
	Events     []Event  // in order of occurrence; empty unless enabled by FSM.Watch
	HasBacklog bool     // work remains, so the leader must commit another entry
	// Opened is true if this entry confirmed the last founder. Sessions are possible from now on, and
	// so are grants unless View.InGracePeriod is true.
	Opened bool
	// Ignored lists the resent lock requests that had already finished. They have no outcome.
	Ignored []wire.Origin
	// Revoked lists the fences of the revoked grants that have ended.
	Revoked []uint64
}

// NoticeKind is the kind of a Notice.
type NoticeKind uint8

const (
	SessionClosed  NoticeKind = iota + 1 // the process closed its session
	SessionExpired                       // its time ran out, at the leader or in the process
	SessionDead                          // a later instance proved that the process is dead
	LockForced
)

// MaxCounted bounds Notice.Locks, and so the work of counting.
const MaxCounted = 10_000

// Notice describes a change that matters to an operator.
type Notice struct {
	Kind    NoticeKind
	Member  string // the process of the session, or of the oldest forced grant
	Locks   int    // as View.HeldBy, just before the session ends
	Key, By string // LockForced: the key, and the process that forced it
}

// Reply answers one command.
type Reply struct {
	Code    wire.Code
	Session uint64 // for Create: the new session, or the existing session with that name
	Text    string // human-readable explanation
}

// Routed is an outcome and the session that it is meant for.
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

// Event describes one change of a key.
type Event struct {
	Type   EventType
	Key    string
	Member string // the process that owns the request; "" for a detached grant
	Fence  uint64 // fence of the grant; 0 for a waiter
}
