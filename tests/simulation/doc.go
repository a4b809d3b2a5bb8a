// Package simulation tests whole clusters in virtual time. All members run in one testing/synctest
// bubble, on a simulated network with injected faults. Start reading at world_test.go.
// history_test.go checks the grants, and orchestrator_test.go starts and replaces whole fleets.
// fiverules_test.go covers the rules that prevent split brain.
//
// The tests/replay command runs these tests on a deterministic runtime, where a seed reproduces a
// run exactly: see docs/contributing/testing.md. Under "go test", the seed determines only the
// test's own random choices. Go's scheduler, Raft and memberlist add theirs, so each run differs.
//
// A simulation's name determines when "go test" runs it:
//
//	TestFeature…  always; each main feature has one cheap scenario
//	TestVirtual…  if -run selects it, or in the long tier (build tag long)
//	TestLong…     only in the long tier; it begins with onlyInLongTier
//
// A scenario that needs more than about half a second of CPU time is a TestLong function.
// The short tier gives a simulation one seed. The long tier gives it all the seeds that it passes
// to virtual, and the larger size that it passes to byTier. ".ci/run" replays each simulation of
// the long tier once. ".ci/run all" draws new seeds, so a simulation must pass with any seed.
//
// Environment variables for "go test":
//
//	DISTLOCK_SEED=7      starts from this seed
//	DISTLOCK_SEEDS=1000  runs this many seeds of each test
//	DISTLOCK_FLEET=300   sets the size of the largest fleets (make fleet)
//	DISTLOCK_LOG=1       prints the log of the members
package simulation
