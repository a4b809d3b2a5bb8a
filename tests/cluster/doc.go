// Package cluster tests whole clusters in real time. All members run inside the test process and
// use loopback sockets. helpers_test.go starts them, and leaks_test.go checks that they leave no
// goroutine, socket or open file behind.
//
// A test that needs network faults or long waits belongs in tests/simulation. So does a
// test in which a step must succeed within a short time: a busy machine can stall any goroutine for
// half a second. A test that kills or pauses real processes belongs in tests/process.
package cluster
