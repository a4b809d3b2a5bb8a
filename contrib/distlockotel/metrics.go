package distlockotel

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/metrics/catalog"
)

// The observer feeds these histograms. The callback reports all other metrics.
const (
	waitSeconds = "distlock_lock_wait_seconds"
	holdSeconds = "distlock_lock_hold_seconds"
)

// instruments maps the name of a Prometheus series to its instrument.
type instruments map[string]metric.Float64Observable

// registerCallback makes meter read the cluster's metrics on every collection. It creates the
// instruments for every role up front, because the process may become the leader later.
func registerCallback(meter metric.Meter, cluster *distlock.Cluster) (metric.Registration, error) {
	byName := instruments{}
	var all []metric.Observable
	for _, m := range catalog.All() {
		if catalog.OwnShares()[m.Name] != "" {
			m.Help = "This process's share of a cluster-wide counter, accumulated while it was the leader."
		}
		for _, name := range seriesNames(m) {
			instrument, err := newInstrument(meter, name, m)
			if err != nil {
				return nil, err
			}
			byName[name] = instrument
			all = append(all, instrument)
		}
	}
	return meter.RegisterCallback(func(_ context.Context, o metric.Observer) error {
		for _, m := range withOwnShares(cluster.Metrics()) {
			byName.observe(o, m)
		}
		return nil
	}, all...)
}

// withOwnShares replaces each cluster-wide counter with this process's share of it. The SDK treats
// the first value of a series as its first delta, so a new leader would otherwise report all
// earlier grants again. We always do this, because a callback can't find out its reader's
// temporality.
func withOwnShares(all []distlock.Metric) []distlock.Metric {
	for total, share := range catalog.OwnShares() {
		all = slices.DeleteFunc(all, func(m distlock.Metric) bool { return m.Name == total })
		if i := slices.IndexFunc(all, func(m distlock.Metric) bool { return m.Name == share }); i >= 0 {
			own := all[i]
			own.Name = total
			all = append(all, own)
		}
	}
	return all
}

// seriesNames returns the series that the callback reports for m.
func seriesNames(m catalog.Entry) []string {
	switch {
	case m.Name == waitSeconds || m.Name == holdSeconds:
		return nil
	case m.Type == "histogram":
		return []string{m.Name + "_bucket", m.Name + "_sum", m.Name + "_count"}
	}
	return []string{m.Name}
}

// newInstrument creates the instrument for a series, such that the Prometheus exporter restores the
// original name. The exporter appends the unit to the name, so we only set one if series ends with
// it. It also appends "_total" to counters, so a histogram's series have to be gauges.
func newInstrument(meter metric.Meter, series string, m catalog.Entry) (metric.Float64Observable, error) {
	name := instrumentName(series)
	help := metric.WithDescription(m.Help)
	switch {
	case m.Type == "counter" && strings.HasSuffix(series, "_seconds_total"):
		return meter.Float64ObservableCounter(name, help, metric.WithUnit("s"))
	case m.Type == "counter":
		return meter.Float64ObservableCounter(name, help)
	case strings.HasSuffix(series, "_seconds"):
		return meter.Float64ObservableGauge(name, help, metric.WithUnit("s"))
	}
	return meter.Float64ObservableGauge(name, help)
}

func (in instruments) observe(o metric.Observer, m distlock.Metric) {
	if single, ok := in[m.Name]; ok {
		o.ObserveFloat64(single, m.Value, attributes(m))
	} else if buckets, ok := in[m.Name+"_bucket"]; ok {
		for bound, count := range m.Buckets {
			le := attribute.String("le", strconv.FormatFloat(bound, 'f', -1, 64))
			o.ObserveFloat64(buckets, float64(count), attributes(m, le))
		}
		o.ObserveFloat64(buckets, float64(m.Count), attributes(m, attribute.String("le", "+Inf")))
		o.ObserveFloat64(in[m.Name+"_sum"], m.Value, attributes(m))
		o.ObserveFloat64(in[m.Name+"_count"], float64(m.Count), attributes(m))
	}
}

// instrumentName converts a Prometheus name to OpenTelemetry's conventions.
func instrumentName(name string) string {
	return strings.ReplaceAll(strings.TrimSuffix(strings.TrimSuffix(name, "_total"), "_seconds"), "_", ".")
}

// attributes returns m's labels plus more, as a measurement option.
func attributes(m distlock.Metric, more ...attribute.KeyValue) metric.MeasurementOption {
	for name, value := range m.Labels {
		more = append(more, attribute.String(name, validText(value)))
	}
	return metric.WithAttributes(more...)
}
