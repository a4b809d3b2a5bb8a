// Package service runs an ordinary service through an ordinary week's trouble, in each documented
// setup and with the settings that we ship. The other suites stress one rule at a time, and can all
// pass while a common mix of calls is blocked for an hour. This one uses only the public API, and
// asks what a team would: did two holders overlap, for how long could a free key not be locked, did
// each tick run once, and what did all that cost the witness?
//
// The package provides the deployment, which the tests of contrib/gocronlock use too:
//
//	setups.go   the settings of each setup
//	fleet.go    the orchestrator, which starts and replaces processes
//	process.go  one run of a program
//	store.go    the witness, and what the manual lets a service write to it
//	events.go   the events, and what the manual lets each cost
//
// Its own tests provide the program and the checks:
//
//	service_test.go  the test
//	work_test.go     what each process does
//	ledger_test.go   exclusion and availability
//	startup_test.go  the long lock that each process acquires as it starts, and its Value
//	reports_test.go  the ticks and pauses of a hundred cron jobs
package service
