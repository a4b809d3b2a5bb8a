// Package protocol decides how processes that know no cluster create exactly one. It is a pure
// state machine: events and the time go in, and actions come out. It has no clock, I/O, goroutine
// or randomness. free.go and bound.go have the steps of the states below, receive.go the answers to
// messages, and ended.go the return to the first state.
//
// A cluster is open once Expect servers have confirmed it. A process is in one of four states:
//
//   - free: it belongs to no cluster. It may invite others or hold an invitation.
//   - bound: it belongs to a cluster that is bootstrapped but not open yet.
//   - joining: gossip reports an open cluster, and the process waits to hear from that cluster.
//   - open: the cluster's own log or leader has reported that the cluster is open.
//
// # The protocol
//
//  1. The inviter is a process that sees Expect free processes, including itself, and has the
//     lowest name of those that may vote. It creates a cluster UUID, accepts the UUID itself and
//     invites the others. It waits while the caller's roll call fails (View.Blocked). A
//     process accepts one UUID at a time.
//  2. When all have accepted, only the inviter bootstraps Raft, with the first Voters of them, and
//     announces it. The processes that still hold the invitation become bound, and the voters
//     start Raft.
//  3. The leader proposes InitCluster.
//  4. Each bound process waits until there is a leader and InitCluster is committed. It then saves
//     its confirmation, and only afterwards asks the leader to commit the confirmation.
//  5. The cluster opens when Expect confirmations are committed.
//
// These rules handle conflicts and failures:
//
//   - Before the bootstrap, an inviter aborts its round if a lower name invites, or if not all
//     processes answer in time. In both cases it releases its acceptors. An acceptor withdraws
//     after a timeout, and refuses invitations with that UUID from then on. After the bootstrap, an
//     inviter no longer aborts.
//   - A process that holds an invitation tells other inviters whose it is. So an inviter also
//     aborts for a lower name that it does not see, and two inviters never wait for each other.
//   - Before it invites, a process waits until every listed address has answered, at most for
//     Timeouts.Settle. It may not yet have heard of a process with a lower name.
//   - Either all initial voters have a DataDir or none has. If there are free processes of both
//     kinds, only the kind with more processes votes. The durable kind votes in a tie, or if
//     ClusterEnded.Durable is set. The other kind only confirms. But a process without a DataDir
//     refuses a durable cluster, unless it has belonged to an open cluster before.
//   - An inviter does not bootstrap if two founders have the same name.
//   - If the lowest name does not invite, the next name takes over after Timeouts.NextInviter.
//   - A free process joins an open cluster if it sees one. Otherwise it joins and confirms an
//     unopened cluster that has a leader, even if it once refused that cluster's invitation.
//   - A process gives up an unopened cluster if it sees an open one, or if its cluster is dead. A
//     cluster is dead if the voters that have not refused it permanently are no majority, or if it
//     has committed its end (RaftStatus.Ended). A leader proposes that end if another cluster
//     with a leader and a lower UUID exists, and neither has enough confirmations.
//   - A process that gives up a cluster wipes its log and takes a new server UUID. A server that
//     has refused a cluster never acts in it. So no voter ever returns without its log.
//   - A process that has not confirmed may give up a leaderless cluster if its log has no entry. In
//     memory, it may also give up a cluster without other members. A process that has confirmed
//     gives up only a cluster that is proven dead. Package giveup lists all reasons.
//
// While a witness decides (witness.Facts.Decides), the caller blocks all invitations. The process
// that has won the record then skips the first two steps, and is the only founder
// (found.go). But processes with Peers or Discover invite as usual while the record names no
// cluster, as at their first start, and their cluster adds the witness afterwards.
//
// # Guarantees
//
// Without a roll call, the machine gives these guarantees if any two sets of Expect processes
// overlap. A process without a DataDir that crashes and restarts counts as another process. In
// larger fleets, the five rules of package bootstrap keep a second cluster from granting locks.
//
//   - At most one cluster ever opens. Two open clusters would share a process that confirmed both.
//     But a process confirms a second cluster only if the first is dead, or if another cluster had
//     already opened. By the same argument, that other cluster is the second one.
//   - A UUID is bootstrapped at most once, by the server that created it.
//   - Once faults stop and all processes run and reach each other, they all join one open cluster.
//     This holds with a DataDir, or as long as no process without one crashes.
//
// The caller sends ClusterEnded when an open cluster has ended. The members then start the protocol
// again.
//
// A process without a DataDir forgets its promises when it crashes. The first start of three such
// processes survives one crash. After more crashes, a confirmed or open cluster may permanently
// lack a majority of its voters. No other cluster may form then, because the missing voters could
// be only unreachable. The bound processes log that they wait, and that restarting them ends the
// wait.
//
// # Design notes
//
//   - An acceptance becomes permanent only with the confirmation. A voter starts Raft after the
//     bootstrap and not when it accepts, so a process that withdraws has never voted.
//   - A process refuses invitations, but can still join later. Otherwise three processes that must
//     all confirm would be stuck if one withdrew at the moment of the bootstrap.
//   - A confirmation waits for the first committed entry. So a single crash of a process without a
//     DataDir can't leave a confirmation for a cluster that never opens.
package protocol
