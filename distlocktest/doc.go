// Package distlocktest tests what your code does when a lock is busy, lost or unavailable.
//
// [NewLocker] returns a distlock.Locker for unit tests. [New] starts a whole cluster, whose
// processes a test can kill, pause and disconnect. Both run the real lock code in memory. They open
// no port, write no file, and stop with the test.
//
// Both work in real time and in a [testing/synctest] bubble, where a timeout of many seconds passes
// in milliseconds. Under the race detector they set GOMAXPROCS to 1 while a bubble uses them,
// because more processors can crash the Go runtime there (golang/go issue 78156).
//
// A virtual hour of a whole cluster takes seconds, so test a nightly job with [Cluster.Skip].
//
// Fences rise from one test to the next, also in bubbles. So tests that run one after the other can
// share a database with a guard. The next run of the tests begins at the system's clock. That is
// above all earlier fences, unless a takeover through a witness has moved them ahead, by up to two
// WitnessTimeout each time.
//
// [NewWitness] returns a distlock.Witness in memory that a test can break. [CheckWitness] tests
// your own implementation of that interface.
//
// Warnings and errors of the library go to the test's output. A failed test also gets the latest
// 4,000 records of all levels.
package distlocktest
