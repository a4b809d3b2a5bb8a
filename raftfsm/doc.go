// Package raftfsm implements a cluster's lock table. All replicas must agree on every grant, so the
// table is a deterministic state machine that turns committed log entries into grants. It uses no
// clocks, I/O, goroutines or randomness, and the same entries always produce identical snapshots.
//
// Entries arrive through [FSM] (raft.go). apply.go dispatches their commands (command.go) and
// requests.go applies the lock operations, producing a [Result]. The data structures are in
// state.go and records.go. Other goroutines read them through an immutable [View].
//
// Read this package to learn how locks are granted. Its API can change in any release, so
// applications should import package distlock instead.
//
// # Requests and keys
//
// A request is waiting, granted, failed, or waiting for a grant it revoked to be released. A held
// key has a mode (exclusive, shared or semaphore units), and any key in use has a kind (lock or
// semaphore). Each semaphore request carries its own limit (semaphore.go).
//
//   - Queues are FIFO. A multi-key request holds nothing while it waits, and is given priority if
//     it is being starved (queue.go).
//   - The leader searches a View for deadlocks and commits each cycle it finds. If every edge still
//     exists, the state machine rejects one of the requests (deadlock.go).
//   - ForceUnlock, Release and Adopt mark a grant as revoked, then wait until the holder
//     acknowledges or its session is closed or expires (revoke.go).
//   - A handle contains a MAC over the session, sequence number and fencing token, keyed by the
//     session's nonce. A grant that changes sessions records its origin, so its handle stays valid.
//     That holds even for an adopted grant, which gets a new token (adopt.go).
//   - A detached grant belongs to its session until its expiry is committed. A cooldown is a grant
//     that was lost without Unlock and still blocks its keys (timers.go).
//   - Both can outlast the cluster. persistent.go lists them, and restore.go gives them stand-ins
//     in the next one. The records of jobs are left out, because package jobs saves them itself.
//
// Work per entry is bounded (limits.go), and the rest carries over; see Result.HasBacklog.
//
// # Time
//
// The leader keeps time for sessions and timers. It commits each decision along with its term and
// the state it observed, and the command is a no-op if either has changed. It also commits elapsed
// time ([PassTime]) so that the next leader can resume the timers.
//
// # Formats
//
// command_codec.go defines the log format and snapshot.go the snapshot format. Snapshots store
// sessions and requests, from which locks, queues and indexes are rebuilt. Every entry is
// versioned, and a snapshot takes the highest version among its entries. Decoding is strict,
// because a replica that skipped a field would diverge. Any format change therefore needs a new
// version, and replicas halt on an unknown one ([ErrVersion]). The leader uses a new version only
// once all members support it.
package raftfsm
