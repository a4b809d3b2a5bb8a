// Package bootstrap decides which cluster this process is in. Two clusters of one group could give
// a lock to two holders. So processes must agree on one cluster at their first start, and again
// when their cluster has lost its majority for good.
//
// Self holds the result: the IDs of this process and its replica. Only Driver changes them. Package
// protocol decides each step of a bootstrap, and Driver carries it out. Prober finds out whether
// missing voters are gone for good, and Grace keeps a new cluster from granting too early.
//
// # A new cluster
//
//  1. The process with the lowest name that may vote waits for Expect processes without a cluster.
//  2. It creates the cluster's ID and invites the others. Each accepts one invitation at a time.
//  3. When all have accepted, it alone bootstraps Raft. Then the others start Raft.
//  4. The cluster opens when Expect processes, the founders, have committed their confirmation.
//  5. The cluster grants nothing until its leader ends the grace period (grace_period.go). Only a
//     process on loopback without Peers skips it.
//
// A process then rejects the streams of other clusters, with a DataDir also after a restart. Two
// open clusters never merge; the log and Status report the conflict.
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
// Only Reform, or a file named "reform" in a DataDir, ends a durable cluster. Its missing voters
// may return with a majority of the old log, so the new cluster commits the IDs of its
// predecessors. A process that starts with a log asks all known addresses whether its cluster has
// ended. If so, it keeps a copy of the log and joins the new cluster.
//
// An operator may call Reform by mistake in a minority partition. So a durable member ignores the
// claim of another cluster while any member has had a leader within SessionTTL (Grace.InUse).
package bootstrap
