// Package witnessio performs I/O on the witness, the external record of which cluster may grant
// locks. Package witness decides what to write and when, and its package comment explains why a
// takeover is safe. This package reads the clock, calls the user's store and platform, and tracks
// the results.
//
// The store may be slow, hang, or apply a write but lose the reply. A leader must keep its lease
// through this where possible, but never derive one from an unacknowledged write.
//
// Witness owns all of this state. It delegates joining, bootstrapping and abandoning clusters to
// its Host (host.go). The node runs its three loops:
//
//   - Watch (watch.go): a process without a leader finds its cluster, or takes over. It queries the
//     platform for servers that have terminated (platform.go).
//   - Follow (follow.go): a process with a leader gets the lease, and verifies its witness.
//   - Lead (lead.go): the leader renews the lease with heartbeats and adds the witness (adding.go).
//
// The leader's lockpages.Keeper stores the detached locks (locks.go), through pages.go.
//
// A departing process makes one final write (shutdown.go). All writes go through write.go and all
// calls through calls.go. Client and PlatformClient isolate the process from user code.
package witnessio
