// Package wire defines the messages that processes exchange, their msgpack encoding and their size
// limits. It uses no I/O, clocks or goroutines. Every decoder is safe on hostile input: it returns
// an error instead of panicking, and allocates at most a constant multiple of the input length.
//
// # Fields are append-only
//
// Different releases share a cluster during an upgrade, so decoders skip unknown trailing fields
// and tolerate the absence of newer ones. This applies both to a message body (Reader.More,
// Reader.End) and to each record, which is an array of fields (Reader.Fields). To extend a list
// whose elements aren't records, as in EncodePeers, append a second list to the body.
//
// # Stored data is strict
//
// A state machine that skipped a field in a log entry or snapshot would diverge from replicas that
// understand it, and a field skipped in a file would be lost on the next write. Stored data is
// therefore read with NewStrictReader, which skips nothing, and any change needs a new version:
// Format for entries and snapshots, or the header version for files. Op, Handle, CreateSession,
// Proof and ClusterSpec are both sent and stored, so both rules apply.
//
// # Adding a field to a message
//
//  1. Increment Revision and mention the field in its comment.
//  2. Write the field last, and only if rpc.Conn.PeerRevision is at least that revision. Revision 0
//     rejects longer messages. Later revisions drop unknown fields, so if the field changes a
//     request's meaning, fail the request instead of sending it. Do the same check before sending a
//     new message kind: an unknown kind closes the connection, and so would every resend.
//  3. Read the field only if More is true, and keep the old behavior when it is absent. Write nil
//     for an absent field that is followed by another.
//  4. If the type is also stored, write the field there only under a new version number.
//
// Hello, Welcome and gossip messages cannot grow: the receiver's revision is unknown, and every
// release must interoperate with revision 0. The filler in gossip.Meta has spare bytes that all
// revisions ignore. Changing the frame layout requires a new ProtocolVersion.
package wire
