// Package mux multiplexes Raft, RPCs and gossip over one TCP port. Anyone can dial that port, so
// the Mux limits the file descriptors, memory and CPU that an unauthenticated caller can consume.
//
// # The handshake
//
// Each stream begins with its kind and a wire.Hello, which names the dialer, its cluster and the
// target server. The acceptor replies with a wire.Welcome, which may be a refusal. An incoming
// stream passes four checks:
//
//  1. The Mux applies per-host and total limits, and allows HandshakeTimeout for all checks.
//  2. Config.Secure authenticates the dialer, within a CPU budget.
//  3. The Mux reads a Hello of up to MaxHello bytes, and rejects mismatched protocol versions and
//     Raft streams meant for a different server.
//  4. Config.Admit checks the group and the cluster, and the Mux compares the Hello with the
//     certificate.
//
// If an operator can fix the cause of a refusal, both sides log it once a minute and list it in
// RejectedPeers along with the senders of rejected gossip. If only one side uses TLS, the refusal
// is sent in plaintext.
//
// Both messages state how much longer locks from the sender's cluster may be held, and
// Config.OnHandshake receives this even if the stream is refused. The value is zero in refusals
// that come from the Mux rather than from Config.Admit. Members reject calls from other clusters,
// so a leader contacts them with DialAsOutsider. NothingListens and IsAnotherProgram classify an
// address from its dial error.
//
// # Open streams
//
// The Mux tracks and limits open streams, and can close all of them or just one kind, because
// hashicorp/raft's transport leaves accepted streams open.
//
// A handshake describes one server, and Accept and Mute work on a whole kind. Several Raft groups
// on one port would have to share the server ID, and name the group at the start of each stream.
package mux
