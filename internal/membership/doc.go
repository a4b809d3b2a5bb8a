// Package membership decides which servers vote. Processes come and go without an operator, and no
// change may cost the majority.
//
// On the leader, Manager.Run asks package planner for one change four times a second, and applies
// it (reconcile.go). The planner prefers listed processes, then those with a long uptime, and keeps
// a living majority. A new process starts Raft only when the leader asks it to. Other members use
// Manager to leave, and to ask for their role.
//
// Listed voters (listed.go). The roll call of a new cluster dials only the addresses of Peers and
// Discover, so it finds this cluster only if its voters are there. The leader's own roll call tells
// Manager which servers are listed. A listed server without a vote is promoted, and an unlisted
// voter is then demoted. An unlisted leader goes last, after it has transferred the leadership.
//
// Zones and machines (planner/spread.go). Of equally listed servers, those vote that share a zone,
// and then a machine, with the fewest voters. The standbys are spread likewise. Such a move begins
// only while all voters live and stay and, without a witness, after the leader's first roll call.
// No vote moves to a process whose failure domain is unknown. A Platform may report the zone
// (zones.go).
//
// Silent voters (silence.go). The leader judges servers by their replies to Raft, so the loss of
// all UDP costs no vote. A voter in memory never returns with its log once it has died, so waiting
// for it gains nothing. After about a second of silence, or at once if its port is closed, the
// leader promotes a listed standby that has just answered, and demotes the voter. A silent nonvoter
// counts as no standby. It is removed when another has its place, or after LostAfter, but not while
// the witness fails and it could not be added again.
//
// Lost voters. A voter is lost after LostAfter of silence in both Raft and gossip. Only then is a
// durable voter replaced, or any voter by an unlisted standby. The leader also removes a lost voter
// if the number of voters is even or, with a DataDir, if another voter leaves. A proof of death
// removes a voter at once.
//
// Shrinking (planner/shrink.go). A memory cluster with a witness removes each lost voter, so that
// the record does not name it. It demotes a silent voter after leaveWait already, if another
// voter could otherwise not leave.
//
// Stopping (stopping.go). A process that begins to stop gives its vote and its leadership to
// processes that stay. If there are none, it keeps both until it leaves.
//
// Leaving (leave.go). A leader first transfers the leadership to a voter that stays. The leader
// removes a process once any available replacement votes and the rest is a responsive majority, so
// voters leave one at a time. If all voters leave, all stay in the configuration and none waits.
// A voter in memory whose time runs short is overdue, and goes before its replacement votes.
//
// Durable restarts. A voter with a DataDir gets its vote back when it returns. If one of three
// leaves without a replacement, it stays in the configuration however long it is away: after a
// removal, the death of another voter would stop two processes that have their logs. If a second
// voter leaves, the leader removes both, so a cluster can shrink to one process.
//
// Readiness (role.go). A role is stable if gossip lists the process, no change is planned for it,
// and its log is nearly current. The first check also waits until the cluster can lose one more
// voter, so an update that kills a voter pauses until that voter is replaced. A process that
// cannot read the log passes it only while the others have a voter to spare, so a rollback stalls.
//
// Exhausted hosts (transfer.go). A leader without free file descriptors transfers the leadership
// if a majority of the voters has accepted connections for ten minutes. Without this condition,
// the leadership would rotate in a fleet that is too large for any process.
//
// Slow leaders (schedulingdelay.go). A leader that keeps waiting much longer for a processor than
// another voter transfers the leadership to that voter.
//
// The leader also commits the SessionTTL on which all members agree (ttl.go). In a cluster with a
// witness, only processes that have verified theirs may vote, and the record names each server
// before it is added (witness.go). A cluster in memory ends when an update gives its voters a
// DataDir (adddatadir.go).
package membership
