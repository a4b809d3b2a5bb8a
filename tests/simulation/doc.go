// Package simulation tests whole clusters in virtual time. All members run in one testing/synctest
// bubble, on a simulated network with injected faults. Start reading at world_test.go.
// The rules that keep a group to one cluster have their scenarios in fiverules_test.go.
//
// All random choices come from a seed, and a failing test prints the command that reruns its seed.
// The Go scheduler still orders the goroutines within one instant. A rerun therefore has the same
// faults at the same times, but does not always show the same bug.
//
// The short tier runs each TestVirtual function with one seed. The long tier (build tag long) is
// listed in tier_long_test.go. It repeats those tests with all their seeds, and runs the testLong
// functions: the scenarios that need more than about half a second of processor time. CI starts
// the long tier from another seed for each commit, so its tests must pass with any seed.
//
// Environment variables:
//
//	DISTLOCK_SEED=7      starts from this seed
//	DISTLOCK_SEEDS=1000  runs this many seeds of each test (make sweep)
//	DISTLOCK_FLEET=300   sets the size of the largest fleets (make fleet)
//	DISTLOCK_LOG=1       prints the log of the members
package simulation
