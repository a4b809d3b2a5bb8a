// Package carryover passes detached locks, cooldowns and job state from a cluster to the next one.
//
// A cluster without a DataDir loses its log when it loses most of its voters, and any cluster does
// after Reform. Ordinary locks need no help then: they end with their sessions, and the next
// cluster's grace period waits for that. But the holder of a detached lock may keep working without
// a session, a cooldown has no holder at all, and a paused job must stay paused.
//
// # Before a cluster ends
//
// Invariant: a detached lock or cooldown is waited out by the next cluster, or stored before its
// caller learns of it, or refused. The leader decides which (Handler.retention), and a session asks
// for this policy through its Caller:
//
//   - With a DataDir, the commit stores the lock.
//   - With a witness, the caller waits after the commit until the witness covers the lock. For a
//     short lock (wire.ShortLimit), the record only says how long the next grace period must last.
//     A long one is stored. A command for a job waits for the witness in the same way.
//   - With neither, a lock that lasts longer than SessionTTL is refused.
//
// Only distlocktest and gocronlock are exempt. Both work without storage, and gocronlock doesn't
// wait for the witness either.
//
// # Restoring locks
//
// A lock returns as a stand-in, which blocks the same keys and answers to the same handle, but has
// a new token. The next leader hears of it from three sources, which don't know of each other:
//
//   - The witness has the long locks, even if no process survives.
//   - The holder's session reports its own locks (Caller.ReportLocks).
//   - A voter or standby reports all locks in its copy of the old state (Survivor).
//
// If the witness has the long locks, a report only adds the short ones, so that their holders can
// go on extending them. The reporter may not know that a long one has ended. Otherwise the reports
// are the only source, as after Reform or a deleted record.
//
// Invariant: locks are restored during the grace period, because afterwards the key may have a new
// holder. The grace period waits for the witness, and for a report that has begun (report.go). A
// cluster that loses a split brain is the exception: its locks have existed beside the winner's,
// so its survivors report them even later, and the winner merges them.
//
// # Restoring jobs
//
// A job's state is stored in locks too, but no run waits for the witness, so it takes another path.
// The
// witness record has a copy, from a graceful shutdown or else from the last heartbeat. Just before
// the leader ends the grace period, its JobRestorer requests those locks again, so they are granted
// together with the jobs' first locks. Without a witness, a Survivor restores only the pauses.
// Whatever is lost is logged.
//
// # The parts in other packages
//
// Each of these needs state that another package owns, and stays beside that state:
//
//   - raftfsm (restore.go) creates the stand-ins, because every replica must reach the same state.
//   - leader (restore.go) commits them and drops repeated reports. What it remembers for that is
//     only valid in one term.
//   - session (policy.go, record.go, persistent.go) holds a grant back until it is covered, and
//     knows which locks this process has. Both change with the requests, under the session's mutex.
//   - formation/witness/record defines what is stored, which every later release must read.
//     formation/lockpages writes and reads it, because a write only counts under the lease. It
//     supplies each heartbeat, so it is below formation/witness, on which this package builds.
//   - formation/grace ends the grace period, which has other conditions too.
//   - jobs (restore.go) encodes a job's state, and is the only package that can interpret it.
//
// See tests/model/restore.pml.
package carryover
