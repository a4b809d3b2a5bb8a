// Package life tests that a cluster can run unattended while the world around it changes.
// TestLongLife takes one fleet through a hundred rollouts and a series of rarer changes, and checks
// three rules:
//
//  1. Slow or failing DNS costs no lock, and overload doesn't block new pods.
//  2. A process that needs a restart says so, and no other process does.
//  3. A healthy cluster is quiet.
//
// The files are:
//
//	life_long_test.go     the schedule, and the comparison of its start with its end
//	changes_long_test.go  what happens to the fleet, and what each change may cost
//	health_long_test.go   what must hold fifteen minutes after a change
//	process_long_test.go  the supervisor, which runs and probes a process
//	shop_long_test.go     the application
//	site_long_test.go     the Deployment, the network, DNS and the certificates
//
// See docs/contributing/testing.md for how to run the whole life.
package life
