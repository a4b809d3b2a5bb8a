// Package gossip tells a process which other processes of its group exist, where they are and
// whether they are alive, before there is a cluster to ask. It wraps hashicorp/memberlist, and runs
// it over the process's one port. Package filter checks all input before memberlist reads it.
//
// # The list is only a hint
//
// Gossip is always out of date. It lists a dead process as alive for seconds, and may show an open
// cluster as not yet open. So it never authorizes a peer, ends a session or removes a voter. Each
// run of a process (an instance) is a new node for memberlist; instances.go tells the latest one
// from its predecessors.
//
// Each process publishes a Meta of at most 512 bytes. It describes one Raft server, so a second
// Raft group would need another source for its roles. Processes of two open clusters do not list
// each other. ForeignMembers reports them, so that their leaders can meet and one cluster can end.
//
// # Finding processes
//
// A process exchanges member lists with the seeds and with addresses that it remembers (join.go).
// It never stops, because memberlist removes failed nodes from its list, and the two halves of a
// partitioned group must find each other again. Voters and standbys are hubs: they list every
// process. A client lists only the hubs and a few other clients (partial.go). So a client's cost
// does not grow with the fleet, and a false suspicion reaches few processes.
//
// # Packets and streams
//
// Probes and updates are packets, and exchanges of lists use streams (transport.go). Packets go
// over UDP (packets.go). A process with a PKI and no secret has no key to encrypt them, so it sends
// them over authenticated streams (packetstreams.go). If a firewall blocks UDP, memberlist probes
// over streams, and changes spread by the exchange that runs every 15 seconds.
package gossip
