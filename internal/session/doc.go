// Package session implements the holder's side of locking, including observers. Despite lost
// messages and leader changes, a holder must stop relying on a lock before the leader grants the
// key again. A Manager maintains one session for all of a process's locks: it renews the session,
// enforces local deadlines and resends outstanding operations. It talks to the leader through a
// wire.Link, and about locks that outlast their cluster through a Carryover.
//
// # Requests
//
// Each request has a sequence number and a state, which determines the operation it sends, such as
// acquire or finish. On every new link, the Manager resends all outstanding operations in sequence
// order. The state machine deduplicates them, so it doesn't matter whether an earlier copy arrived.
// The state also determines how an outcome is handled, which makes it harmless for one to arrive
// late, twice or over an old link.
//
// A Manager starts without a session. Requests wait for one, just as they do after a session is
// lost.
//
// A call doesn't return until its outcome is known or its context is done, in which case the
// Manager cancels the request. Cancel and release are one operation, which finishes a request in
// any state.
//
// # Time
//
// Each renewal has a number and a send time. The process drops its locks 4/5 of the TTL after
// sending the last acknowledged renewal, while the leader waits at least a full TTL after receiving
// one. Done therefore closes first, as long as the clock rates differ by less than 20%. A lost
// session is never renewed: the Manager creates a new one, and the same log entry closes the old
// one.
//
// The leader only acknowledges a renewal after a commit, so a deposed leader cannot extend a
// deadline. The clock includes suspended time, and reading it costs a system call. Don't add clock
// reads or allocations to the lock path.
//
// The Manager expires TTL grants by the local clock. A detached grant outlives its session, so the
// leader times it, starting some time after receiving the duration. The Manager relies on 4/5 of
// that duration, measured from before it was sent. It then closes Done, but leaves the key locked.
//
// # Files
//
//   - manager.go and grant.go: the Manager and its parts, and the states of one request
//   - lease.go, requests.go, outbox.go, meter.go and closing.go: the main parts
//   - lock.go, await.go, gather.go, send.go and outcome.go: the path of a request, in this order
//   - grace.go: try-locks that wait out a grace period
//   - update.go, handle.go, detached.go, expiry.go, contexts.go and standing.go: grant features
//   - policy.go, record.go and persistent.go: detached locks and cooldowns in the next cluster
//   - blocker.go, callsite.go and leaks.go: diagnostics for stuck keys
//   - connect.go, renew.go and deadline.go: leader changes, renewals and the loss of the session
//   - observers.go, reasons.go and tally.go: reports and statistics of lock calls
//   - lost.go and overtaken.go: warnings that two holders may have overlapped
//   - lifecycle.go and leave.go: start and shutdown
//
// # Adding a lock option
//
// See Cooldown for a complete example. Caller-side options only need step 1.
//
//  1. In the root package, add it to lockoptions.go and its signature to api_test.go. Jobs accept
//     the option unless checkForJob rejects it.
//  2. Add a field to Request. Update validate, buildOptions and isPlain.
//  3. Add a field to wire.RequestOptions, and encode, decode and validate it. Check wire.Op.MaxSize
//     and, for a field of variable size, wire/cost.go.
//  4. Store it in raftfsm's extras and in its snapshots. Add the field to extrasOf and hasOptions,
//     or its value may be lost. Then implement the behavior, with a script in raftfsm/testdata.
//
// Steps 3 and 4 change the log's format, which needs a new wire.Format. Step 3 also adds a field to
// a message (see package wire).
package session
