// Package distlockprom exposes [distlock.Cluster] metrics through a Prometheus registry:
//
//	prometheus.MustRegister(distlockprom.NewCollector(cluster))
//
// You only need this package if you already have a registry, since [distlock.Cluster.Handler]
// serves the same metrics. Don't scrape both, or sums will count every process twice.
//
// The collector needs no password, because it doesn't ask [distlock.Config.Operator]. Any client of
// your registry's endpoint can see the metrics, which include the keys of jobs.
package distlockprom

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/godistlock/distlock"
)

// NewCollector returns a collector for [distlock.Cluster.Metrics]. Scrapes read only local state
// and never block. Clusters can share a registry if their groups or member names differ.
//
// The set of metrics depends on the process's role, so the collector is unchecked and cannot be
// unregistered. Use a new registry if you call Join again.
func NewCollector(cluster *distlock.Cluster) prometheus.Collector { return collector{cluster} }

type collector struct{ cluster *distlock.Cluster }

// Describe sends nothing, which marks the collector as unchecked.
func (collector) Describe(chan<- *prometheus.Desc) {}

// Collect sends the current metrics.
func (c collector) Collect(out chan<- prometheus.Metric) {
	for _, m := range c.cluster.Metrics() {
		desc := prometheus.NewDesc(m.Name, m.Help, nil, m.Labels)
		converted, err := convert(desc, m)
		if err != nil {
			converted = prometheus.NewInvalidMetric(desc, err)
		}
		out <- converted
	}
}

func convert(desc *prometheus.Desc, m distlock.Metric) (prometheus.Metric, error) {
	switch m.Type {
	case "histogram":
		return prometheus.NewConstHistogram(desc, m.Count, m.Value, m.Buckets)
	case "counter":
		return prometheus.NewConstMetric(desc, prometheus.CounterValue, m.Value)
	default:
		return prometheus.NewConstMetric(desc, prometheus.GaugeValue, m.Value)
	}
}
