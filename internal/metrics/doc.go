// Package metrics defines the metrics of a process, and writes them in Prometheus' text format.
//
// There is no registry. Each package keeps the values that it measures. A scrape copies them into a
// Process, whose method List adds names, help texts and labels.
//
// The package does not use go-metrics, to which Raft and memberlist report (hazard 44). Its global
// sink belongs to the application, and the versions of those two modules decide which sink that is.
// raft v1.7.3 and memberlist v0.6.0 use that of armon/go-metrics, or with the build tag
// hashicorpmetrics that of hashicorp/go-metrics. Later versions use only the second. The library
// imports neither module, so it compiles with all of them.
//
// A new metric needs a field in Process or one of its parts, a line in List, and a row in
// README.md. A value of one process, such as a latency, stays out of raftfsm. A
// counter of the whole cluster is part of the snapshots, so it needs a new wire.Format.
package metrics
