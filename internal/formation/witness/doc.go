// Package witness performs I/O on the witness, the external record of which cluster may grant
// locks. Package record decides what to write and when, and its package comment explains why a
// takeover is safe. This package reads the clock, calls the user's store and platform, and tracks
// the results.
//
// The store may be slow, hang, or apply a write but lose the reply. A leader must keep its lease
// through this where possible, but never derive one from an unacknowledged write.
//
// A Witness joins the parts below. It delegates joining, bootstrapping and abandoning clusters to
// its Host. There is one part for each situation of a process:
//
//   - watcher: a process without a leader finds its cluster, or takes over.
//   - follower: a process with a leader gets the lease, and verifies its witness.
//   - leaderLoop: the leader renews the lease, and adds or releases the witness.
//   - departure: a process that is leaving spares the next cluster its wait.
//
// They share these parts, each of which only uses those listed before it:
//
//   - state holds what the process has learned, and Lease how long it may lead.
//   - heartbeatState numbers the heartbeats, so that a caller can request one and wait for it.
//   - observer turns the state into the facts for package record.
//   - platform asks where this process runs, and which servers have terminated.
//   - recordClient makes all calls for the record (calls.go), including every write (write.go).
//   - jobFeed and lockStore supply what the next cluster restores. Pages have their own calls.
//   - heartbeatWriter composes the leader's heartbeats.
//
// Client and PlatformClient isolate the process from user code.
package witness
