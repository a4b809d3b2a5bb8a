// Package bootstrap decides which cluster this process is in. Two clusters of one group could give
// a lock to two holders. So processes must agree on one cluster at their first start, and again
// when their cluster has lost its majority for good.
//
// # Where to look
//
// The decisions are in pure packages. This package gathers their facts into a snapshot, calls them,
// and carries out the result.
//
//	question                                   decided in            carried out in
//	How do free processes found one cluster?   protocol              driver.go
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
// Prober.Ask (ask.go) is the one way to ask who is at an address. Witness.replace
// (witnessio/write.go) is the one writer of the record. rules.Wait.Next has every condition of a
// first grant. Parts (parts.go) lists the types that hold the state. The sentences for an operator
// are in package advice.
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
// # The five rules
//
// These rules keep a new cluster from granting a lock that another one has granted. No rule depends
// on a message that arrives in time, so silence only delays a new cluster. docs/guarantees.md has
// the conditions, and tests/model checks the rules under them.
//
//  1. Roll call. A cluster that grants has two voters at listed addresses, or one if Voters is 1.
//     So a roll call passes if no process of another cluster answers, and fewer addresses than that
//     are unaccounted for. A lookup that has never worked fails it. If Expect processes of a fixed
//     list answer, its other machines may be off, and lookups may fail. The inviter calls the roll
//     before it bootstraps, and the leader repeats it each second.
//  2. Grace period. A new cluster grants nothing until the leader's roll calls have passed for one
//     SessionTTL. Only a roll call that began after the opening counts, because two clusters may
//     open at once. The leader also waits out the locks that other clusters have reported.
//  3. Voters are listed (membership/listed.go and membership/planner). The leader's roll call tells
//     the planner which processes are listed, and these get the votes first.
//  4. When two clusters of one service meet, one ends. Their lists show whether they are of one
//     service (rules/service.go). Both leaders compare the same two summaries, and the loser
//     commits its end. A process in memory that has had no leader for a SessionTTL joins a cluster
//     that has one. A durable cluster that resumes waits while a process of another one answers.
//  5. Fences follow the clock (leader.Term.RaiseFences). The leader raises them when its term
//     begins, before the first grant after a wait, and when they lag by maxFenceLag. It also raises
//     them above each fence of another cluster that it hears of. See leader.FenceClock for steps.
//
// A witness is a record with compare-and-swap outside the cluster. While it names a cluster, it
// decides in place of rules 1 and 3. Package witness has its rules.
//
// # The end of a cluster
//
// The survivors of a memory cluster end it when most voters are provably gone. rules/liveness.go
// says what counts as a proof of death, and why.
//
// Reform skips the proof, because the operator confirms that the silent members have stopped.
// Addresses that do not answer then block no roll call until the first grant. Without a witness, a
// durable cluster ends only by rule 4 or by Reform. Its missing voters may return with a majority
// of the old log, so the new cluster commits the IDs of its predecessors. A process that starts
// with a log asks all known addresses whether its cluster has ended. If so, it keeps a copy of the
// log and joins the new cluster.
//
// An operator may call Reform by mistake in a minority partition. So a durable member ignores the
// report of another cluster while any member has had a leader within SessionTTL.
package bootstrap
