// Package world runs whole clusters in virtual time. All members share one testing/synctest bubble
// and a simulated network, so a minute of cluster time passes in a fraction of a second.
//
// A scenario is a test in tests/simulation that adds members, injects faults and checks the result:
//
//	func TestVirtualLeaderCrashUnderLoad(t *testing.T) {
//		world.Run(t, 10, func(w *world.World) {
//			w.Add(3)
//			w.StartVoters(3)
//			load := (&world.Load{Workers: 2, Keys: 2, Hold: 50 * time.Millisecond}).Begin(w)
//			time.Sleep(time.Second)
//			w.Leader().Crash()
//			time.Sleep(5 * time.Second)
//			load.End()
//			w.Recovers(world.RecoverWithin)
//			w.History.Check()
//		})
//	}
//
// A [World] owns the network and the members. A [Member] is one host, which can be crashed, paused
// or overloaded. For network faults, use World.Net, as in w.Net.Isolate(m.IP) and w.Net.HealAll().
// A [Fleet] adds an orchestrator that restarts and replaces processes, as systemd or Kubernetes
// would. A [Load] generates lock calls, and [History] checks their results. Any leaked socket or
// goroutine fails the run.
//
// # Tiers
//
// A test's name determines when "go test" runs it:
//
//	TestFeature…  always; each main feature has one cheap scenario
//	TestVirtual…  if -run selects it, or in the long tier (build tag long)
//	TestLong…     only in the long tier; it starts by calling OnlyInLongTier
//
// Use TestLong for a scenario that needs more than about half a second of CPU time. Most scenarios
// belong to both tiers, so the build tag alone selects their size: the short tier runs one seed,
// and the long tier runs all the seeds passed to [Run], at the larger size passed to [ByTier].
//
// # Seeds
//
// Under "go test", a seed determines only the test's own random choices. The Go scheduler, Raft
// and memberlist add theirs, so every run differs. The tests/replay command uses a deterministic
// runtime, where a seed reproduces a run exactly: see docs/contributing/testing.md. ".ci/run"
// replays each simulation once, and ".ci/run all" picks new seeds, so a simulation must pass with
// any seed.
//
// These environment variables apply to "go test":
//
//	DISTLOCK_SEED=7      starts from this seed
//	DISTLOCK_SEEDS=1000  runs this many seeds of each test
//	DISTLOCK_FLEET=300   sets the size of the largest fleets (make fleet)
//	DISTLOCK_LOG=1       prints the members' log
package world
