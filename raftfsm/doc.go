// Package raftfsm is the lock table of a cluster. All replicas must agree on each grant, so the
// table is a deterministic state machine that turns committed log entries into grants. It uses no
// clock, I/O, goroutine or randomness: the same entries give the same state, byte for byte.
//
// An entry comes in through [FSM] (raft.go). apply.go dispatches its commands (command.go), and
// requests.go applies the lock operations among them. The output is a [Result]. The data is defined
// in state.go and records.go. Other goroutines read it through an immutable [View].
//
// You can read this package to see how locks are decided. Its API stays compatible. To take locks,
// import package distlock.
//
// # Requests and keys
//
// A request waits, holds, has failed, or waits for the end of a grant that it has revoked. A key
// has a mode while it is held: exclusive, shared or semaphore units. It has a kind while it is in
// use: lock or semaphore. Each request of a semaphore has its own limit (semaphore.go).
//
//   - Queues are first come, first served. A request for several keys holds nothing while it waits,
//     and gets a privilege if it starves (queue.go).
//   - The leader searches a View for deadlocks and commits each cycle. The state machine rejects
//     one request if all edges of the cycle still exist (deadlock.go).
//   - ForceUnlock, Release and Adopt mark a grant as revoked. They wait until the holder confirms
//     or its session ends (revoke.go).
//   - A handle has a MAC of session, sequence number and fence, keyed by the session's nonce. A
//     grant that moves to another session stores its origin, so its handle stays valid.
//   - A detached grant belongs to its session until its time limit is committed. A cooldown is a
//     grant that has ended without Unlock, and keeps its keys (timers.go).
//
// The work of one entry is bounded (limits.go). Later entries continue it; see Result.HasBacklog.
//
// # Time
//
// The leader measures sessions and timers. It commits each decision with its term and the state
// that it saw. If either has changed, the command has no effect. It also commits how much time has
// passed ([PassTime]), so that the next leader can continue the timers.
//
// # Formats
//
// command_codec.go defines a log entry and snapshot.go a snapshot. A snapshot stores sessions and
// requests; locks, queues and indexes are derived from them. Each entry has a version, and a
// snapshot has the greatest version of its entries. Both are read strictly, because a replica that
// skipped a field would diverge. So each change needs a new version, and a replica stops at a
// version that it does not know ([ErrVersion]). The leader writes a new version only when all
// members read it.
package raftfsm
