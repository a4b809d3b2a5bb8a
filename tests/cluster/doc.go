// Package cluster tests the public API on whole clusters whose members run inside the test process.
// helpers_test.go starts them.
//
// A test runs in virtual time (virtual_test.go), unless it needs the system's sockets, a child
// process or multiple cores. Those tests use loopback sockets in real time, and leaks_test.go
// checks that they leave no goroutine, socket or open file behind.
//
// In the short tier, a test in real time must pass on an overloaded machine, which can stall any
// goroutine for seconds (realtime_test.go). It waits for events, and expects neither a stable
// leader nor any speed. Check a time limit in virtual time, or in the long tier.
//
// A test that needs network faults belongs in tests/simulation. A test that kills or pauses real
// processes belongs in tests/process.
//
// The long tier (build tag long) runs at larger sizes. These variables scale its tests:
//
//	DISTLOCK_HOSTILE_INPUT  the number of hostile payloads (make flood)
//	DISTLOCK_MEMBERS        the size of the fleet (make fleet)
//	DISTLOCK_POWER_LOSS     the number of power losses; needs Linux and root (make faults)
package cluster
