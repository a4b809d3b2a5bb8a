package raftfsm

import "github.com/godistlock/distlock/internal/wire"

// Limits on the size of the state. They affect how entries are applied, so they must be identical
// on every member. A new session or request that would exceed one fails with wire.CodeLimit, except
// that a multi-key request moving from another key's queue may exceed MaxWaiters.
const (
	MaxSessions = 100_000 // live sessions
	MaxRequests = 1 << 20 // active requests per session, plus as many stored failures
	MaxGaps     = 65_536  // ranges of sequence numbers that a session has skipped
	MaxWaiters  = 100_000 // waiters per key
	MaxExpect   = 65_536  // processes that bootstrap a cluster
	MaxVoters   = 7       // voters that a cluster can be configured for
	MaxDead     = 128     // servers that are remembered as proven dead

	MaxPredecessors  = wire.MaxPredecessors // remembered clusters that the founders abandoned
	MaxSkippedRanges = 64                   // remembered ranges of skipped fencing tokens
)

// MaxFence is the highest fencing token. It fits losslessly in a float64 (and thus a JSON number)
// or a signed 64-bit column.
const MaxFence = wire.MaxFence

const (
	fenceEnd = MaxFence + 1
	// maxClock caps the clock of a founder or leader, so that 2^50 fences remain even if the clock is
	// wrong.
	maxClock = fenceEnd - 1<<50
)

// maxCleanup bounds the cleanup work of one entry: the keys of the requests that it removes from
// ended sessions, plus the grants that it revokes for OpForce. Later entries continue the work. The
// keys of a grant stay held until the cleanup reaches it.
const maxCleanup = 1000

// maxForces is the maximum number of revoking requests per key. The end of one grant may have to
// visit all of them.
const maxForces = 1000

// Bounds on the work in queues. queue.go explains the terms. Once an entry has reached maxServed, a
// free key goes to the next single-key request, and later entries serve the multi-key ones.
const (
	movesToDue   = 32   // moves after which a multi-key request is due
	maxServed    = 1500 // keys of requests that one entry takes out of queues
	maxShare     = 16   // the share of maxServed that one key of the backlog gets at a time
	maxNesting   = 64   // levels of parents that are followed from a nested request
	maxOvertaken = 16   // multi-key requests that another multi-key request overtakes at a time
)
