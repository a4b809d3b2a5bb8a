// Package plan defines the instructions that a scenario gives its pods' workload. It is a separate
// package so that the scenarios compile without the library.
package plan

import "time"

// Lease is the name of the Lease of client-go's election.
const Lease = "client-go"

// Variable names the environment variable that has the Options, as JSON.
const Variable = "WORKLOAD"

// Options change what a pod does.
type Options struct {
	NoLibrary bool          // the process only answers its probes, and runs client-go's election
	Idle      bool          // the process locks and reports only once a second
	NoLeave   bool          // the process dies of SIGTERM
	Drain     time.Duration // the process takes locks for so long after SIGTERM
	Callers   int           // goroutines that compete with those of all pods for a few keys
	Computing int           // goroutines that compute without a pause
	Occupying int           // goroutines that delay the others by 10 ms each, but spare the machine
}
