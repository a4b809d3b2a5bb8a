// Package base holds the small things that every layer needs, and that must work alike everywhere.
// It imports no other package of this module.
//
// # Errors
//
// Internal packages return the sentinel errors of the public API, but cannot import it. So the
// errors are defined here. Package distlock exports and documents them under the same names.
//
// # Time
//
// The deadline of a lock must count the time during which the machine was suspended. On Linux and
// macOS, Go's monotonic clock does not count that time. So all such deadlines come from a Clock.
// BootClock counts suspension, and an Estimate reads it with few system calls.
//
// times.go has the few timeouts and intervals that several packages share.
//
// # Overload
//
// The application may use all processors. Lag measures that, and extends each timeout after which
// this process would suspect a leader or a follower, or close a connection.
//
// # Goroutines
//
// A panic must stop the Cluster, and not the application. So a Spawner starts every goroutine and
// every timer callback, and catches their panics. tests/lint forbids the other ways.
//
// # Wake-ups
//
// Wake tells a goroutine that it has work, and never blocks the caller.
//
// # Logs
//
// The log handler is user code: it may block on a full pipe, or call back into the library. A
// LogQueue calls it on a separate goroutine. So it is safe to log while holding a lock, and the
// main loops of Raft and memberlist never wait for the handler.
//
// A line above debug level is for an engineer on call. NewRaftLog decides which of Raft's lines
// qualify. Repeats and KeyedRepeats keep a condition that lasts from filling the log.
package base
