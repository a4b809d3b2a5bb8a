// Package witnessio does the I/O for the witness, the one record outside the cluster that says
// which cluster may grant locks. The pure package witness decides what to write and when. This
// package reads the clock, calls the user's store and platform, and remembers their answers.
//
// The store may be slow, hang, or apply a write and lose its reply. A leader must keep its lease
// through that if it can, and must never get one from a write that was not acknowledged.
//
// Witness owns all of that state. It joins, founds and gives up no cluster, but asks its Host to
// (host.go). The node runs its three loops:
//
//   - Watch (watch.go): a process without a leader finds its cluster, or takes over. It asks the
//     platform which servers have terminated (platform.go).
//   - Follow (follow.go): a process with a leader gets the lease, and verifies its witness.
//   - Lead (lead.go): the leader renews the lease with beats, and adds the witness (adding.go).
//
// A process that leaves makes one last write (end.go). All writes go through write.go, and all
// calls through calls.go. Client and PlatformClient shield the process from the user's code.
package witnessio
