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
// this process would suspect a leader or a follower, or close a connection, by at most
// MaxExtension. The SessionTTL is never extended, so no safety depends on the lag.
//
// An election needs a majority of voters that suspect the leader. So the leader stays if all
// processes are busy, and is replaced if it alone is so busy that it seems silent.
// transport/mux/polling.go explains what a wake-up costs in a busy process.
//
// # Goroutines
//
// A panic must stop the Cluster, and not the application. So a Spawner starts every goroutine and
// every timer callback, and catches their panics. tests/lint forbids the other ways. These further
// rules have the same cause, and tests/lint checks the last three:
//
//   - Raft and memberlist start their own goroutines, so each function that they call defers
//     Spawner.Catch.
//   - A goroutine that panics leaves an error for its waiter, or the waiter panics too. Otherwise a
//     missing result could count as proof that a voter is gone.
//   - Code that calls a function while it holds a mutex defers the Unlock, because the stop needs
//     the same mutexes to close the Done of each lock.
//   - A random duration comes from Jitter, because rand.N panics at zero.
//   - A test that starts a Cluster imports harness/fatalpanics. Many tests allow a stop, and would
//     otherwise pass after a panic.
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
