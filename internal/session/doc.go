// Package session is the holder's side of locks, and its observers. A holder must stop relying on
// a lock before the leader grants the key again, although messages get lost and leaders change. A
// Manager keeps one session for all locks of this process. It renews the session, enforces the
// local deadlines and resends unanswered operations. It sees the leader only through a wire.Link.
//
// # Requests
//
// A request has a sequence number and a state. The state determines the operation that the request
// sends now, for example acquire or finish. The Manager resends all unanswered operations on every
// new link, ordered by sequence number. The state machine recognizes duplicates, so the Manager
// never checks whether an earlier copy arrived. The state of a request also determines how the
// Manager handles an outcome. Outcomes that are late, duplicated or from an old link are therefore
// harmless.
//
// A Manager begins without a session. Requests then wait, as they do after the loss of a session.
//
// The Manager reports nothing until it knows the outcome or the caller's context ends. In the
// second case it cancels the request. Cancel and release are the same operation, which finishes a
// request in any state.
//
// # Time
//
// Each renewal has a number and a send time. The process gives up its locks 4/5 of the TTL after it
// sent the last answered renewal. The leader expires the session at the earliest one full TTL after
// it received a renewal. So Done closes first, as long as the rates of the two clocks differ by
// less than a fifth. The Manager never renews a lost session. It creates a new session, and the
// same log entry ends the old one.
//
// The leader answers a renewal only after a commit, so a deposed leader extends no deadline. The
// clock counts the time in which the machine is suspended. Reading it is a system call, so add no
// reading, and no allocation, to the path of a lock.
//
// The Manager ends a grant with a TTL by the local clock. A detached grant outlives its session, so
// the leader measures its time limit, starting some time after it received the limit. The Manager
// relies on 4/5 of that limit, starting before it sent the limit.
//
// # Files
//
//   - manager.go and grant.go: the state of the session and of one request
//   - lock.go, request.go, gather.go, send.go and outcome.go: the path of a request, in this order
//   - grace.go: tries that wait for the end of a grace period
//   - update.go, handle.go, detached.go, expiry.go and contexts.go: features of a grant
//   - blocker.go, callsite.go and forgotten.go: explanations for a key that stays locked
//   - connect.go, renew.go and deadline.go: leader changes, renewals and the loss of the session
//   - observers.go and reasons.go: reports of lock calls, and counts of failures and losses
//   - lifecycle.go and leave.go: start and shutdown
//
// # Adding a lock option
//
// Cooldown is a complete example. An option that affects only the caller needs only step 1.
//
//  1. In the root package, add it to lockoptions.go and its signature to api_test.go. Jobs accept
//     the option unless checkForJob rejects it.
//  2. Add a field to Request. Update validate, buildOptionsLocked and isPlain.
//  3. Add a field to wire.RequestOptions, and encode, decode and validate it. Check wire.Op.MaxSize
//     and, for a field of variable size, wire/cost.go.
//  4. Store it in raftfsm's extras and in its snapshots. Add the field to extrasOf and hasOptions,
//     or its value may be lost. Then implement the behavior, with a script in raftfsm/testdata.
//
// Steps 3 and 4 change the log's format, which needs a new wire.Format. Step 3 also adds a field to
// a message (see package wire).
package session
