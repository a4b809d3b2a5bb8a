// Package process tests the library with real processes. The test binary re-executes itself to
// start cluster members, and kills, pauses and restarts them under load. The members record their
// grants on a shared clock. A checker then verifies the history: grants obey their mode (exclusive,
// shared or semaphore), fencing tokens increase, and detached locks and cooldowns block their keys
// for the full duration.
//
// A scenario belongs here only if it needs a real kernel, scheduler or resolver, because
// tests/simulation explores far more interleavings in the same time. One that needs Kubernetes
// belongs in tests/kube, and one that needs a database in tests/external.
//
// The package contains only tests, all behind the build tag long:
//
//	go test -tags long ./tests/process
//
// On Linux the tests run in their own network namespace, and TestNetworkNamespaces gives each
// member another one, with DNS and partitions. That needs root or user namespaces, ip, nsenter, and
// nft or iptables. Without these, TestNetworkNamespaces skips and the other tests use loopback.
//
// Environment variables scale the tests. Timing assertions apply only to scaled runs, which need an
// idle machine:
//
//	DISTLOCK_CHAOS=1          many rounds, one test at a time; limits failover and recovery times
//	DISTLOCK_FLOOD=10s        the duration of each flood; from 5s, limits processor time and latency
//	DISTLOCK_NO_ELECTIONS=1h  the duration of TestBusyProcessorsCauseNoElection
package process
