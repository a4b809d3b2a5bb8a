// Package midcall checks what the doc comments of the lock calls promise when a fault starts in the
// middle of a call. A call lasts only a few round trips, so the swarm's random faults rarely land
// between two particular messages.
//
// Each promise is tried many times on one cluster. Every trial has its own key, and the trials
// start their calls half a round trip apart. A single fault then catches each call at a different
// step, from before its first message until after its last.
//
//	midcall_test.go   the faults, and how a run starts its trials
//	trial_test.go     the steps and checks that a trial is written in
//	promises_test.go  the table of promises
package midcall
