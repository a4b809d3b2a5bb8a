// Package peers finds and reaches the leader. Leaders change, addresses change, gossip is late, and
// a process may reach every member except the leader.
//
// Search (search.go). A process asks the leader that Raft or gossip names, then the last leader,
// then the other voters in the order of their IDs. If a reply is late, it asks the next
// member in parallel; the larger the cluster, the longer it waits. A follower names the leader, or
// delays its reply until it knows one, so that a large fleet does not poll. Only the presumed
// leader is asked again while a call is open: a silently broken connection could otherwise outlast
// a short SessionTTL.
//
// Relays (route.go, relay.go). If a direct dial fails or is slow, the process asks up to three
// members to relay, voters first. A route has at most one relay, which forwards frames unchanged.
// The process returns to the direct route when that works. Only a direct dial proves that a leader
// is gone.
//
// Addresses (addresses.go). A server's address is that of its latest living instance in gossip, or
// else the last known one, which the DataDir stores. Remembered addresses go out of date, so they
// never displace the configured ones.
//
// Listed addresses (seeds.go). Gossip and the roll call look Peers and Discover up through
// LookUpSeeds, and Listing has the latest result.
//
// The package knows Raft only through Host. The session's connection to a leader in another process
// is a RemoteLink (link.go).
package peers
