// Package swarm tests a whole fleet with randomly generated settings, workloads and faults. Each
// seed turns most features off and builds a [Plan] from the rest, so that a rare combination gets a
// run to itself. See docs/contributing/testing.md for what a run checks and how to sweep seeds.
//
// Start reading at playSwarm in swarm.go. The exported API is what package pairs needs to script
// its own events on a [Swarm].
//
// # Plans
//
//	plan.go         what a seed generates, and the preconditions that a plan can violate
//	focus.go        steering plans toward rare states
//	singlerules.go  states in which a guarantee depends on a single rule
//
// # The fleet
//
//	fleet.go        processes and their settings
//	site.go         machines, addresses and discovery
//	dns.go          names in Advertise, and slow or failing DNS
//	platform.go     a Platform that knows which processes have exited
//	witness.go      a witness with injectable faults
//
// # The application
//
//	workload.go     lock calls
//	sidecalls.go    other API calls, and Config.Defaults
//	requests.go     how requests are made, and which errors are acceptable
//	ported.go       detached locks, used as code ported from Redis uses them
//	jobs.go         singletons and shards, with the check that shards are balanced
//	cron.go         cron jobs, and faults timed to hit their ticks
//	faultyjobs.go   jobs that hang or kill their process
//
// # Faults and operator actions
//
//	faults.go       network, machine, clock and witness faults
//	disks.go        disk faults
//	votes.go        a fault while a vote is being reassigned
//	bursts.go       a full state, and floods of events
//	incidents.go    processes that start during an incident
//	operator.go     restarts, scaling, updates and mistakes
//	operations.go   fleet-wide operations with the default timeouts
//	rollout.go      a rolling update that waits for readiness
//	setup.go        adding, removing and copying a witness
//	missing.go      a deleted record
//	outages.go      failures that must cost little or nothing
//	promises.go     events in the recommended setups, each with a time limit
//	losses.go       such events that destroy a cluster with a witness
//
// # Checkers
//
//	checks.go       safety
//	raftlogs.go     agreement between Raft logs
//	record.go       invariants of the witness record
//	transitions.go  legal changes to that record
//	recovery.go     recovery after the last fault
//	timers.go       lock timers
//	ticks.go        cron ticks and retries
//	reports.go      what clusters report about cron jobs
//	refusals.go     which request explains an ErrHeld or ErrBusy
//	ledger.go       which fault explains a lost lock
//	earlyend.go     when adding DataDir may terminate a cluster early
//	allowances.go   every exception that the checkers make
package swarm
