// Package leader serves one leadership term. Raft only orders entries. The leader must also batch
// the operations of all sessions fairly, measure time for a state machine that has no clock, and
// send each outcome to its caller. Start reading at Term.
//
// A Term ends for good when Raft steps down, Raft's term changes or the disk hangs. The first call
// binds a connection to one Term, so no message reaches another.
//
// Operations (batcher.go). A few entries are in flight. Operations that arrive meanwhile form the
// next entry, without a timer, and the client queues take turns. Outcomes come from applied entries
// (Term.Deliver), not from the futures of proposals: a new leader has no futures for the entries of
// earlier terms.
//
// Time (expiry.go, timers.go). The leader measures with a monotonic clock, and commits its decision
// with its term and the state that it saw. If either has changed, the entry has no effect. It
// answers a renewal only after a barrier (Term.Barrier), and expires a session no earlier than one
// SessionTTL after it received the last renewal. While detached grants or cooldowns exist, each
// entry says how much time has passed, so the next leader continues their timers (stopwatch.go).
//
// Dead waiters (absent.go). The leader takes back a grant that it could not send, because the
// session has had no link for a moment. The key then goes to the next waiter.
//
// Deadlocks (contention.go). As in PostgreSQL, the search is delayed, and runs outside the state
// machine on an immutable view. The leader commits the cycle, and the state machine rejects its
// youngest request if all edges still exist.
//
// Reads (query.go, listing.go) follow a barrier. A listing has its own connection, and the leader
// sends pages only as fast as the reader takes them. No follower serves a read, because followers
// apply entries up to 500 ms late (hazard 18).
//
// Fences (term.go). Another cluster of the group may have granted greater fences, and guards would
// then reject this cluster's writes. So each Term begins by raising the fences to its FenceClock.
// Term.Overtake raises them above a fence that a member has received from another cluster. Package
// bootstrap repeats Term.RaiseFences while the term lasts, and decides when a grace period ends.
//
// Witness (lease.go). In a cluster with a witness, a Term answers only while it has a Lease.
//
// Restored voters (rollback.go). A voter with an old copy of its DataDir can help to elect a leader
// that lacks committed grants, and Raft cannot detect this. So each process sends the greatest
// fence that it has seen when it connects. A leader that inherited a smaller one ends all sessions
// and stops.
package leader
