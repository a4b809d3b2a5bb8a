// Package catalog lists every metric that a process can export in any role, because OpenTelemetry
// needs that list up front.
package catalog

import "github.com/godistlock/distlock/internal/metrics"

// Entry describes a metric. Its fields are the same as in distlock.Metric.
//
// Frozen: published versions of distlockotel use it.
type Entry struct{ Name, Help, Type string }

// OwnShares maps the name of each cluster-wide counter to the name of the counter for a single
// process's contribution to it. The two differ because the cluster-wide value exported by a new
// leader includes everything its predecessors counted.
//
// Frozen: published versions of distlockotel use it.
func OwnShares() map[string]string {
	return map[string]string{
		"distlock_cluster_grants_total":      "distlock_leader_grants_total",
		"distlock_cluster_releases_total":    "distlock_leader_releases_total",
		"distlock_cluster_expirations_total": "distlock_leader_expirations_total",
	}
}

// All returns one entry per metric name.
//
// Frozen: published versions of distlockotel use it.
func All() []Entry {
	oneReason := []metrics.Count{{}}
	leader := metrics.Process{
		Failures: oneReason, Locks: metrics.Locks{Lost: oneReason}, Certificate: new(metrics.Certificate),
		Raft: new(metrics.Raft), AsLeader: new(metrics.LeaderCounters), Witness: &metrics.Witness{InUse: true}, Cluster: &metrics.Cluster{Jobs: []metrics.Job{{Kind: "cron"}}},
	}
	var all []Entry
	for _, m := range leader.List() {
		if len(all) == 0 || all[len(all)-1].Name != m.Name {
			all = append(all, Entry{m.Name, m.Help, m.Type})
		}
	}
	return all
}
