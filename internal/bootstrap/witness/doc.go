// Package witness holds the rules by which one record outside the cluster answers one question: has
// the old cluster stopped? Processes with changing addresses need that, because they cannot tell a
// dead majority from one that is cut off. The record has no other power: it never overrules a
// cluster that grants and answers.
//
// The record is changed only by compare-and-swap. W is the WitnessTimeout.
//
//   - Beat (lead.go). Every W/8, and at least every 5 s, the leader commits an entry and then swaps
//     the next beat in. A beat has a ceiling above the fences, and names all servers.
//   - Lease (lease.go). A leader answers only for 0.8 W after the start of a swap that the witness
//     has acknowledged. A read gives no lease, because it may show a write that a failover loses.
//     Voters and standbys get the rest of the lease from the leader, so an election does not wait
//     for the witness.
//   - Takeover (takeover.go). A process that has had no leader and seen one beat for W swaps a new
//     cluster in, and bootstraps it alone. The grace period follows, and then the fences rise above
//     the ceiling. W is saved if all named servers are gone: by a proof (inquiry.go), a mark
//     (marks.go) or the termination report of a platform (platform.go).
//   - Times (times.go). With a platform, the leader chooses W. The record's W and SessionTTL fall
//     only when no lease relies on them.
//   - Replacement (watch.go). A process gives up its cluster if that needs a lease, and the record
//     belongs to another one.
//   - Verification (follow.go). A new process neither votes nor is ready until its own reads have
//     shown a beat of its cluster, because it may have been given a copy of the record. It also
//     shows that it may write.
//   - Clean end (lead.go). The last processes that leave commit the end and record it. The next
//     cluster then needs no W. With Peers it needs a roll call and its grace period.
//   - Adding and releasing (adding.go). With Peers, the roll call decides while the record is
//     blank, because a cluster may run without the witness. The record names a cluster only while
//     that cluster has committed raftfsm.SetWitness.
//
// state.go has the states of the record and all legal writes. facts.go has the input of the rules,
// and schedule.go says when calls are due. The package is pure: witnessio.Witness gathers the facts
// and makes the calls.
package witness
