// Package mux shares one TCP port among Raft, calls and gossip. Any program can dial that port, so
// the Mux bounds the file descriptors, memory and processor time that an unauthenticated caller can
// use.
//
// # The handshake
//
// Each stream begins with its kind and a wire.Hello, which names the dialer, its cluster and the
// target server. The acceptor replies with a wire.Welcome, which may be a refusal. An incoming
// stream passes four checks:
//
//  1. The Mux counts it, per host and in total, and allows HandshakeTimeout for all checks.
//  2. Config.Secure authenticates the dialer, within a budget of processor time.
//  3. The Mux reads one Hello of at most MaxHello bytes. It refuses another protocol version, and a
//     Raft stream for another server.
//  4. Config.Admit checks the group and the cluster, and the Mux compares the Hello with the
//     certificate.
//
// If an operator can fix the cause of a refusal, both sides log it once a minute and list it in
// RejectedPeers. Gossip adds the senders of its rejected input to that list. If only one side uses
// TLS, the refusal is sent in plain text.
//
// Both messages say for how long locks of the sender's cluster may still be held, and
// Config.OnHandshake receives that also from a refused stream. Members refuse the calls of another
// cluster, so a leader reaches one with DialAsOutsider. NothingListens and IsAnotherProgram tell
// from the error of a dial what is at an address.
//
// # Open streams
//
// The Mux tracks and limits all open streams, and can close them by kind or all at once. That is
// necessary because the transport of hashicorp/raft leaves accepted streams open.
//
// A handshake describes one server, and Accept and Mute work on a whole kind. Several Raft groups
// on one port would have to share the server ID, and name the group at the start of each stream.
package mux
