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
//  1. Mention the field in the comment of Revision.
//  2. Write the field last. Earlier revisions drop unknown fields, so if the field changes a
//     request's meaning, check rpc.Conn.PeerRevision and fail the request instead of sending it. Do
//     the same check before sending a new message kind: an unknown kind closes the connection, and
//     so would every resend.
//  3. Read the field only if More is true, and keep the old behavior when it is absent. Write nil
//     for an absent field that is followed by another.
//  4. If the type is also stored, write the field there only under a new version number.
//
// Hello, Welcome and the probes (see CheckRevision) cannot grow, because revision 0 rejects a
// longer message, and every release must still recognize a running cluster. Changing the frame
// layout requires a new ProtocolVersion.
package wire
