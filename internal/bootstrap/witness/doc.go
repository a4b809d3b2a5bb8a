// Package witness defines how an external record answers one question: has the old cluster stopped?
// Processes with dynamic addresses need this because they cannot tell a dead majority from a
// partitioned one. The record has no other authority, and never overrules a cluster that is
// reachable and granting locks.
//
// The record is changed only by compare-and-swap. W is the WitnessTimeout.
//
//   - Heartbeat (lead.go). Every W/8, and at least every 5 s, the leader commits an entry and then
//     writes a heartbeat ("beat") with a fencing token ceiling and the list of servers.
//   - Lease (lease.go). A leader serves requests for only 0.8 W from the start of an acknowledged
//     swap. Reads never confer a lease, because they may return a write that a failover loses. The
//     leader shares the remaining lease with voters and standbys, so elections don't wait for the
//     witness.
//   - Takeover (takeover.go). A process that has seen no leader and no new heartbeat for W swaps in
//     a new cluster and bootstraps it alone. After the grace period, tokens jump above the ceiling.
//     The wait for W is skipped if every named server is known to be gone, through a proof
//     (inquiry.go), a mark (marks.go) or a platform's termination report (platform.go).
//   - Timeouts (times.go). With a platform, the leader chooses W. The record's W and SessionTTL are
//     only lowered when no lease depends on them.
//   - Replacement (watch.go). A process abandons a cluster that needs a lease if the record belongs
//     to a different one.
//   - Verification (follow.go). A new process may be pointed at a copy of the record, so it cannot
//     vote or become ready until it has read one of its cluster's heartbeats itself. It also proves
//     that it has write access.
//   - Clean shutdown (lead.go). The last processes to leave commit and record the cluster's end, so
//     the next cluster can skip W. With Peers, it still needs a roll call and a grace period.
//   - Adding and releasing (adding.go). With Peers, the roll call is authoritative while the record
//     is blank, because a cluster may be running without the witness. The record only names a
//     cluster while that cluster has raftfsm.SetWitness committed.
//
// state.go defines the record's states and legal transitions, facts.go the inputs, and schedule.go
// when calls are due. The package is pure: witnessio.Witness gathers the inputs and does the I/O.
package witness
