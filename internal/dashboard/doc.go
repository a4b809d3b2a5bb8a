// Package dashboard is the page that shows a cluster to an engineer on call, and the HTTP routes of
// a process. README.md describes them.
//
// The package knows no cluster and starts no goroutine. Package backend collects the facts, package
// diagnose turns them into an Overview, and Handler sends that as JSON or as text. The page is one
// document with its style and script inside, and polls the JSON.
//
// The routes must work during an outage, and must not cause one. So no request blocks for more than
// a second, and a flood of requests leaves processor time for Raft (see renderer).
package dashboard
