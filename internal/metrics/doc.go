// Package metrics defines a process's metrics and writes them in the Prometheus text format.
//
// There is no registry. Each package keeps its own values, and a scrape copies them into a Process,
// whose List method adds names, help text and labels.
//
// Raft and memberlist report to go-metrics, but this package does not (hazard 44). That global sink
// belongs to the application, and which one it is depends on module versions: raft v1.7.3 and
// memberlist v0.6.0 use armon/go-metrics, or hashicorp/go-metrics with the hashicorpmetrics build
// tag, while later versions only use the latter. The library imports neither, so it compiles with
// all of them.
//
// To add a metric, add a field to Process or one of its parts, a line to List, and a row to
// docs/monitoring/metrics.md. Keep per-process values such as latencies out of raftfsm.
// Cluster-wide counters are stored in snapshots, so they need a new wire.Format.
package metrics
