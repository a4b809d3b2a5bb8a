// Package simulation tests whole clusters in virtual time. All members run in one testing/synctest
// bubble, on a simulated network with injected faults. Start reading at world_test.go.
//
// All random choices come from a seed, and a failing test prints the command that reruns its seed.
// The Go scheduler still orders the goroutines within one instant. A rerun therefore has the same
// faults at the same times, but does not always show the same bug.
//
// Environment variables:
//
//	DISTLOCK_SEED=7      runs only this seed
//	DISTLOCK_SEEDS=1000  runs this many seeds of each test (make chaos)
//	DISTLOCK_LOG=1       prints the log of the members
package simulation
