// Package mux multiplexes Raft, RPCs and gossip over one TCP port. Anyone can dial that port, so
// the Mux limits the file descriptors, memory and CPU that an unauthenticated caller can consume.
//
// # The handshake
//
// Each stream begins with its kind and a wire.Hello, which names the dialer, its cluster and the
// target server. The acceptor replies with a wire.Welcome, which may be a refusal. An incoming
// stream passes four checks:
//
//   - The Mux applies per-host and total limits, and allows HandshakeTimeout for all checks.
//   - Config.Secure authenticates the dialer, within a CPU budget.
//   - The Mux reads a Hello of up to MaxHello bytes, and rejects mismatched protocol versions and
//     Raft streams meant for a different server.
//   - Config.Admit checks the group and the cluster, and the Mux compares the Hello with the
//     certificate.
//
// If an operator can fix the cause of a refusal, both sides log it with backoff and list it in
// RejectedPeers along with the senders of rejected gossip. If only one side uses TLS, the refusal
// is sent in plaintext.
//
// The Hello and the Welcome both state how much longer locks from the sender's cluster may be held.
// Config.OnHandshake receives this duration even if the stream is refused. It is zero in refusals
// that come from the Mux rather than from Config.Admit.
//
// Members reject calls from other clusters, so a leader uses DialAsOutsider to contact another
// cluster. After a failed dial, NothingListens and IsAnotherProgram help determine what is running
// at the address.
//
// # Open streams
//
// The Mux tracks and limits open streams. It can also close all of them, or all of one kind, which
// is needed because hashicorp/raft's transport leaves accepted streams open.
//
// The design assumes one Raft group per port: a handshake describes a single server, and Accept and
// Mute apply to all streams of a kind. Several Raft groups on one port would have to share the
// server ID, and name the group at the start of each stream.
package mux
