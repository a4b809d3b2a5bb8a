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
// [NewWitness] returns a distlock.Witness in memory that a test can break. [CheckWitness] tests
// your own implementation of that interface.
//
// Warnings and errors of the library go to the test's output. A failed test also gets the latest
// 4,000 records of all levels.
package distlocktest
