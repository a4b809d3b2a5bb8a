// Package bootstrap decides which cluster this process belongs to. Two clusters in one group would
// break mutual exclusion, so processes must agree on a single cluster at first startup, and again
// after a permanent loss of quorum.
//
// # Where to look
//
// Decisions are made in pure subpackages. This package snapshots their inputs, calls them, and acts
// on the result.
//
//	question                                   decided in            carried out in
//	How do free processes form one cluster?    protocol              driver.go
//	Why does a process give up its cluster?    giveup                giveup.go
//	Has a cluster without a leader ended?      rules/survey.go       recovery.go, survey.go
//	May an operator end it?                    rules/reform.go       reform.go
//	Can another cluster be granting locks?     rules/roll.go         rollcall.go
//	When does a new cluster begin to grant?    rules/grace.go        grace.go
//	Which of two clusters ends?                rules/meeting.go      meeting.go
//	Does a process belong to this service?     rules/service.go      service.go
//	When does a process take over?             witness/takeover.go   witnessio/watch.go
//	Does a process have the right witness?     witness/follow.go     witnessio/follow.go
//	When does a cluster use its witness?       witness/adding.go     witnessio/adding.go
//	What does a leader write to the witness?   witness/lead.go       witnessio/lead.go
//	May the application start without locks?   rules/startup.go      startup.go
//
// All probes go through Prober.Ask (ask.go), and all writes to the record through Witness.replace
// (witnessio/write.go). rules.Wait.Next checks every precondition for the first grant. Parts
// (parts.go) lists the stateful types. Operator-facing messages are in package advice.
//
// # A new cluster
//
// Of the processes that may vote, the one with the lowest name invites Expect processes that have
// no cluster, and is the only one to bootstrap Raft. The cluster opens once these founders have
// committed their confirmations. From then on members reject streams from other clusters, even
// after a restart if they have a DataDir.
//
// Founders that may vote either all have a DataDir or all lack one (durability.go). If both kinds
// are present after a loss of quorum, the larger set bootstraps (the durable one in a tie) and the
// rest become clients. This lets a rolling update add DataDir even if it kills processes.
//
// # The five rules
//
// These rules stop a new cluster from granting a lock already granted by another. None relies on
// timely delivery, so an unresponsive process can only delay a new cluster. docs/guarantees.md
// lists the assumptions, and tests/model checks the rules under them.
//
//  1. Roll call. An active cluster has two voters at listed addresses, or one if Voters is 1. A
//     roll call therefore passes if no member of another cluster responds and fewer than that many
//     addresses are unaccounted for. It fails if a lookup has never succeeded. If Expect processes
//     from a fixed list respond, the other machines may be down and lookups may fail. The inviter
//     runs a roll call before bootstrapping, and the leader repeats it every second.
//  2. Grace period. A new cluster grants no locks until the leader's roll calls have passed for one
//     SessionTTL. Only those started after it opened count, because two clusters may open
//     simultaneously. The leader also waits out any locks reported by other clusters.
//  3. Voters are listed (membership/listed.go and membership/planner). The leader's roll call tells
//     the planner which processes are listed, and it prefers them as voters.
//  4. When two clusters of the same service meet, one ends. Their peer lists show whether they are
//     the same service (rules/service.go). Both leaders compare the same two summaries, and the
//     loser commits its end. An in-memory process that has been leaderless for a SessionTTL joins a
//     cluster with a leader. A resuming durable cluster waits while any foreign process responds.
//  5. Fencing tokens track the clock (leader.Term.RaiseFences). The leader advances them at the
//     start of its term, before the first grant after a wait, and when they fall maxFenceLag
//     behind. It also advances them past any foreign token it learns of. See leader.FenceClock for
//     clock steps.
//
// A witness is an external record that supports compare-and-swap. While it names a cluster, it
// replaces rules 1 and 3. See package witness.
//
// # The end of a cluster
//
// The survivors of an in-memory cluster end it once a majority of voters is provably gone.
// rules/liveness.go explains what counts as proof, and why.
//
// Reform replaces that proof with the operator's word that the unreachable members have stopped.
// Roll calls then ignore unresponsive addresses until the first grant. Without a witness, only rule
// 4 or Reform can end a durable cluster. Its missing voters may come back with a quorum for the old
// log, so the new cluster commits its predecessors' IDs. A process that starts with a log asks
// every known address whether its cluster has ended, and if so, archives the log and joins the new
// one.
//
// An operator might mistakenly call Reform in a minority partition, so a durable member ignores
// another cluster's report if any member has seen a leader within SessionTTL.
package bootstrap
