// Package wire defines the messages between processes, their msgpack encoding and their bounds. It
// uses no I/O, clock or goroutine. Every decoder accepts hostile input: it reports an error instead
// of panicking, and allocates at most a constant multiple of the input's length.
//
// # Messages grow at their end
//
// Processes of different releases share a cluster during an update. So a decoder skips the fields
// after those that it knows, and accepts a message that ends before a field that was added later.
// This holds for the values of a whole body (Reader.More, Reader.End), and for each record, which
// is an array of fields (Reader.Fields). A list that is written without a record for each element,
// such as that of EncodePeers, grows by a second list at the end of the body.
//
// # Stored data is strict
//
// A state machine that skipped a field of a log entry or snapshot would diverge from the replicas
// that know the field. A process that skipped a field of a file would lose it at the next write. So
// stored data is read with NewStrictReader, which skips nothing, and changes only with its version
// number: Format for entries and snapshots, and the number in its header for a file. Op, Handle,
// CreateSession, Proof and ClusterSpec are both sent and stored, so both rules apply to them.
//
// # Adding a field to a message
//
//  1. Raise Revision, and name the field in its comment.
//  2. Write the field last, and only if rpc.Conn.PeerRevision is at least that revision. A process
//     of revision 0 rejects a longer message. A later one drops a field that it does not know, so
//     if the field changes the meaning of a request, fail the request instead of sending it.
//     The same check precedes a new kind of message. An unknown kind ends the connection, and the
//     resent message would end the next one too.
//  3. Read the field under More. Without the field, the receiver must behave as it did before.
//     Write nil for an absent field if another field follows it.
//  4. If the type is also stored, write the field there only under a new version number.
//
// Hello, Welcome and the messages of gossip go to processes of unknown revision, so they cannot
// grow: each release runs beside those of revision 0. The filler of gossip.Meta has free bytes,
// which all revisions ignore. The layout of a frame changes only with ProtocolVersion.
package wire
