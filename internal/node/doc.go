// Package node represents one process in a cluster. It builds and wires up the components, and is
// the only package that knows about all of them.
//
// Each component owns its state and calls higher layers through its own Host interface, which the
// node implements (hosts.go). The node owns everything else:
//
//   - The lifecycle (lifetime.go). Components start goroutines with Go, and Close waits for them. A
//     disk failure, corrupt log or dependency bug leads to Fail, which stops the member but never
//     the application.
//   - The leadership term (leadership.go). One leader.Term runs for each Raft term in which this
//     process leads.
//   - Gossip announcements (announce.go).
//   - Incoming streams and calls (handshake.go, serve.go, dispatch.go).
//   - The session's link to the leader (connect.go), and the reads (reads.go, listing.go,
//     watch.go). The leader may be this process or another one.
//   - The graceful shutdown sequence (leave.go).
//
// # Adding a call between processes
//
//  1. Give it an unused number in wire/calls.go. Never renumber a call.
//  2. Encode it with wire.Writer. Decode it with wire.Reader, and records with Reader.Fields. Bound
//     every length, fuzz the decoder, and test it with wiretest.CheckGrows.
//  3. Write the handler in the package that owns the feature, and add a case to dispatch.go, or to
//     serve.go if it needs the connection.
//  4. Send it with AskLeader or peers.Peers.Call. Older processes respond with an error.
//
// A new linearizable read doesn't need its own call: add a wire.Query kind and handle it in
// leader/query.go.
package node
