// Package bootstrap decides which cluster this process is in. Two clusters of one group could give
// a lock to two holders. So processes must agree on one cluster at their first start, and again
// when their cluster has lost its majority for good.
//
// Self holds the result: the IDs of this process and its replica. Only Driver changes them. Package
// protocol decides each step of a bootstrap, and Driver carries it out. Prober finds out whether
// missing voters are gone for good, and Grace does the leader's part of the five rules.
//
// # The five rules
//
// No rule depends on a message that arrives in time: silence only delays a new cluster.
// docs/guarantees.md has the conditions, and tests/model checks the rules under them.
//
//  1. Roll call (roll.go decides, rollcall.go dials). A cluster that grants has two voters at
//     listed addresses, or one if Voters is 1. So a roll call passes if no process of another
//     cluster answers, and fewer addresses than that are unaccounted for. A lookup that has never
//     worked fails it. If Expect processes of a fixed list answer, its other machines may be off,
//     and lookups may fail. The inviter calls the roll before it bootstraps, and the leader repeats
//     it each second.
//  2. Grace period (grace.go; grace_follow.go tells the members). A new cluster grants nothing
//     until the leader's roll calls have passed for one SessionTTL. Only a roll call that began
//     after the opening counts, because two clusters may open at once. The leader also waits out
//     the locks of other clusters that a handshake has reported (others.go).
//  3. Voters are listed (membership/listed.go and membership/planner). The leader's roll call tells
//     the planner which processes are listed, and these get the votes first.
//  4. When two clusters meet, one ends (meeting.go). Both leaders compare the same two standings,
//     and the loser commits its end. A process in memory that has had no leader for a SessionTTL
//     joins a cluster that has one (joinOther in recovery.go). A durable cluster that resumes waits
//     while a process of another cluster answers (grace.go).
//  5. Fences follow the clock (grace.go, leader.Term.RaiseFences). The leader raises them when its
//     term begins, before the first grant after a wait, and when they lag by maxFenceLag. It also
//     raises them above each fence of another cluster that it hears of.
//
// On loopback, the grace period is loopbackGrace if all listed addresses answer and no earlier
// cluster is known. A process on loopback without Peers has none.
//
// # The witness
//
// Processes with changing addresses cannot tell a dead majority from one that is cut off. A witness
// is a record with compare-and-swap outside the cluster, and it decides in place of rules 1, 3 and
// 4. Keeper has the rules; W is the timeout in the record.
//
//   - Beat (keeper_lead.go). Every W/8, after a commit, the leader swaps the next beat in, with a
//     ceiling above its fences.
//   - Lease (witness.Lease, leader.Lease). A leader answers only for 0.8 W after a time before the
//     last beat, and only within the ceiling and the SessionTTL of the record. Voters and standbys
//     get the same lease from their reads, so an election does not wait for the witness.
//   - Takeover (keeper_watch.go). A process without a leader that has seen one beat for W swaps a
//     new cluster in, and bootstraps it alone. The grace period follows, and then the fences rise
//     above the ceiling. A record that says "durable" needs Reform first.
//   - Yield (Keeper.read). A process that reads another cluster gives up its own.
//   - Clean end. The last processes that leave commit the end and record it. The next cluster then
//     needs no wait.
//   - Adding (Keeper.adopt). With Peers and no record, the five rules apply. When all members that
//     may vote have a witness, the leader commits raftfsm.SetWitness, and only then names its
//     cluster in the record. A new cluster does that before its first grant.
//
// # A new cluster
//
// The process with the lowest name that may vote invites Expect processes without a cluster, and
// alone bootstraps Raft. The cluster opens when these founders have committed their confirmation. A
// member then rejects the streams of other clusters, with a DataDir also after a restart.
//
// Either all founders that may vote have a DataDir or none has (durability.go). If both kinds meet
// after a lost majority, the larger set bootstraps, or the durable set in a tie. The others become
// clients. So a rolling update can add directories, even if it kills the processes.
//
// # The end of a cluster
//
// The survivors of a memory cluster end it when most voters are provably gone (recovery.go). A
// voter is gone if it has said goodbye, or if another server with its name answers at its address
// without NAT. A killed pod returns at another address, which proves nothing.
//
// Reform skips the proof: the operator asserts that the silent members have stopped (reform.go).
// Addresses that do not answer then block no roll call until the first grant. A durable cluster
// ends only by rule 4 or by Reform, which a file named "reform" in a DataDir also calls. Its
// missing voters may return with a majority of the old log, so the new cluster commits the IDs of
// its predecessors. A process that starts with a log asks all known addresses whether its cluster
// has ended. If so, it keeps a copy of the log and joins the new cluster.
//
// An operator may call Reform by mistake in a minority partition. So a durable member ignores the
// claim of another cluster while any member has had a leader within SessionTTL (Self.inUse).
package bootstrap
