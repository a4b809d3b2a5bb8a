package raftfsm

import "github.com/godistlock/distlock/internal/wire"

// Limits on the size of the state. They affect how entries are applied, so they must be identical
// on every member. A new session or request that would exceed one fails with wire.CodeLimit, except
// that a multi-key request moving from another key's queue may exceed MaxWaiters.
const (
	MaxSessions = 100_000 // live sessions
	// MaxRequests limits a session's active requests. Failed requests may use up to MaxRequests
	// additional slots.
	MaxRequests = 1 << 20
	MaxGaps     = 65_536  // ranges of sequence numbers that a session has skipped
	MaxWaiters  = 100_000 // waiters per key
	MaxExpect   = 65_536  // processes that a new cluster can be configured to wait for
	MaxVoters   = 7       // voters that a cluster can be configured for
	MaxDead     = 128     // servers that are remembered as proven dead

	MaxPredecessors  = wire.MaxPredecessors // earlier, abandoned clusters that are remembered
	MaxSkippedRanges = 64                   // remembered ranges of skipped fencing tokens
)

// MaxFence is the highest fencing token. It fits losslessly in a float64 (and thus a JSON number)
// or a signed 64-bit column.
const MaxFence = wire.MaxFence

const (
	fenceEnd = MaxFence + 1
	// maxClock caps the clock reading accepted from a founding process or a leader. Fencing tokens are
	// raised to that reading, so the cap leaves 2^50 tokens to issue even if the clock is wildly
	// wrong.
	maxClock = fenceEnd - 1<<50
)

// maxCleanup bounds the cleanup done by one entry. Each key of a request removed from a terminated
// session costs one unit, as does each grant revoked for an OpForce. Later entries do the rest, and
// a grant keeps its keys until the cleanup reaches it.
const maxCleanup = 1000

// maxForces is the maximum number of force-unlock, release and adopt requests that can wait on one
// key. It is bounded because releasing a single grant may have to visit all of them.
const maxForces = 1000

// Bounds on queue processing, which queue.go describes. Once a log entry has used up its work
// budget (maxServed), a free key goes only to its next single-key waiter, and multi-key waiters are
// left for later entries.
const (
	// movesToDue is how many times a multi-key request must change queues or be overtaken before it
	// gets priority.
	movesToDue = 32
	// maxServed is one log entry's budget for serving waiters. Each request taken off a queue costs
	// one unit per key that it asks for.
	maxServed = 1500
	// maxShare is how much of the maxServed budget one key may use before the next key gets a turn. It
	// applies to keys whose waiters were left over for later (the backlog).
	maxShare = 16
	// maxNesting is the maximum depth to which we follow locks acquired while holding other locks.
	maxNesting = 64
	// maxOvertaken limits overtaking among a key's multi-key waiters. Only this many of the oldest
	// ones are considered for the next grant.
	maxOvertaken = 16
)
