// Package process tests the library with real processes. The test binary starts itself as the
// members of a cluster, and kills, pauses and restarts them under load. The members record their
// grants on a shared clock. A checker then verifies the history: grants obey their mode (exclusive,
// shared or semaphore), fences rise, and detached locks and cooldowns block their keys for the full
// duration.
//
// The package contains only tests. The short runs are part of go test. Environment variables enable
// more:
//
// DISTLOCK_CHAOS=1 (make chaos) makes the runs long.
//
// DISTLOCK_NO_ELECTIONS (make no-elections) is the duration of the test that busy processors cause
// no election.
//
// DISTLOCK_FLOOD (make flood) is the duration of each kind of connection flood.
//
// DISTLOCK_NETNS=1 (make netns) gives each process its own network namespace, with DNS and
// partitions.
package process
