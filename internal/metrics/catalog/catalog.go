// Package catalog lists all metrics that a process may export in any role. OpenTelemetry needs this
// list in advance. The module contrib/distlockotel imports the package, so keep its API compatible.
package catalog

import "github.com/godistlock/distlock/internal/metrics"

// Entry describes a metric, with the fields of distlock.Metric.
type Entry struct{ Name, Help, Type string }

// All returns one entry for each name.
func All() []Entry {
	oneReason := []metrics.Count{{}}
	leader := metrics.Process{
		Failures: oneReason, Locks: metrics.Locks{Lost: oneReason},
		Raft: new(metrics.Raft), Witness: &metrics.Witness{InUse: true}, Cluster: &metrics.Cluster{Jobs: []metrics.Job{{Kind: "cron"}}},
	}
	var all []Entry
	for _, m := range leader.List() {
		if len(all) == 0 || all[len(all)-1].Name != m.Name {
			all = append(all, Entry{m.Name, m.Help, m.Type})
		}
	}
	return all
}
