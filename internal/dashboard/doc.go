// Package dashboard serves the cluster status page and a process's HTTP routes, which are
// documented in docs/monitoring/http.md.
//
// It has no knowledge of the cluster and starts no goroutines. Package backend collects the data,
// package diagnose turns it into an Overview, and Handler renders that as JSON or text. The page is
// a single document with inline CSS and JavaScript that polls the JSON.
//
// The routes must work during an outage and never cause one. Every wait for the cluster therefore
// times out within a second, and a flood of requests cannot starve Raft of CPU (see renderer).
package dashboard
