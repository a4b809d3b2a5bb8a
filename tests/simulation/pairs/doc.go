// Package pairs tests what happens when a second event hits a fleet before it has recovered from
// the first. The swarm finds such overlaps only by chance, and checks only that the fleet recovers.
// TestVirtualPairs runs every ordered pair of routine events in each documented setup, and checks
// the cost in lost locks and waiting time. It reuses the swarm's fleet and safety checks.
//
//	pairs_test.go      the table of pairs, and how one cell runs
//	events_test.go     the events
//	updates_test.go    events caused by a deployment pipeline
//	meter_test.go      an application that measures lost locks and waits
//	rule_test.go       what a failure is allowed to cost
//	observer_test.go   the fleet state that the rule is applied to
//	majority_test.go   whether a majority of voters stayed connected
//	checks_test.go     comparing the measured cost with the allowed cost
//	votes_test.go      who must vote, and which timeout the witness record must have
//	pages_test.go      comparing each process's dashboard with what has happened
//	times_test.go      whether the times that a dashboard announces come true
//	dashboard_test.go  what the dashboard must show after the recovery
//
// See docs/contributing/testing.md for how to run the full table.
package pairs
