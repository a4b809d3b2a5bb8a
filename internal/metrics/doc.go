// Package metrics defines the metrics of a process, and writes them in Prometheus' text format.
//
// There is no registry. Each package keeps the values that it measures. A scrape copies them into a
// Process, whose method List adds names, help texts and labels.
//
// A new metric needs a field in Process or one of its parts, a line in List, and a row in
// README.md. A value of one process, such as a latency, stays out of raftfsm. A
// counter of the whole cluster is part of the snapshots, so it needs a new wire.Format.
package metrics
