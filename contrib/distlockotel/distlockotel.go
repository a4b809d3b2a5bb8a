// Package distlockotel instruments a [distlock.Cluster] with OpenTelemetry traces and metrics:
//
//	stop, err := distlockotel.Instrument(cluster)
//	if err != nil {
//		return err
//	}
//	defer stop()
//
// # Spans
//
// Every lock call produces a "distlock wait" span and every grant a "distlock hold" span, both
// children of the span in the call's context. Spans are recorded on completion, so a lock that is
// still held has no hold span yet. The attributes are:
//
//   - distlock.group: the cluster's group.
//   - distlock.key: the key, or for LockAll the first 16 keys, comma-separated.
//   - distlock.mode: the lock's [distlock.Mode].
//   - distlock.fence: the fencing token, if the lock was granted.
//   - distlock.behind: the process that blocked the call, if any.
//   - distlock.busy: true if TryLock or TryLockAll found a key busy.
//
// A failed call or a lost lock sets the error status, with two exceptions that are routine in a
// healthy service: a TryLock or TryLockAll that finds a key busy, and a job that is cancelled while
// it waits for its turn. Timeouts and outages are always errors.
//
// A span with the error status also has the attribute error.type. For a failed call, it is usually
// no_quorum, timeout, cancelled, deadlock, limit, invalid, leaving, closed or not_held. For a lost
// lock, it is session, expired, forced, moved or closed. Any other error is _OTHER.
//
// # Metrics
//
// Everything in [distlock.Cluster.Metrics] is exported under a dotted name with no suffix:
// distlock_lock_wait_seconds becomes distlock.lock.wait with unit "s". OpenTelemetry's Prometheus
// exporter restores the original names.
//
// The distlock.cluster.grants, .releases and .expirations counters advance only while this process
// is the leader, and keep their values afterwards. You can therefore sum them across processes with
// either delta or cumulative temporality. Don't sum the deltas of distlock.witness.takeovers,
// because every voter reports every takeover in the witness record.
//
// As in [distlock.Cluster.Metrics], the wait histogram leaves out jobs that wait for their turn.
//
// The wait and hold histograms appear after their first observation. The library aggregates the
// other histograms itself, and since OpenTelemetry has no observable histogram, each is exported as
// three gauges, such as distlock.cluster.commit.seconds.bucket, .sum and .count. In Prometheus,
// these yield the same series as the histogram would.
package distlockotel

import (
	"fmt"
	"sync"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/godistlock/distlock"
)

const scope = "github.com/godistlock/distlock/contrib/distlockotel"

// Option configures [Instrument].
type Option func(*providers)

type providers struct {
	tracers trace.TracerProvider
	meters  metric.MeterProvider
}

// WithTracerProvider sends spans to p. If p is nil, the global provider is used.
func WithTracerProvider(p trace.TracerProvider) Option { return func(to *providers) { to.tracers = p } }

// WithMeterProvider sends metrics to p. If p is nil, the global provider is used.
func WithMeterProvider(p metric.MeterProvider) Option { return func(to *providers) { to.meters = p } }

// Instrument exports spans and metrics for cluster until stop is called, using the global providers
// by default. It does not block or start any goroutines. It returns an error if the meter rejects
// an instrument or the callback. The stop function is idempotent.
func Instrument(cluster *distlock.Cluster, options ...Option) (stop func(), err error) {
	var to providers
	for _, option := range options {
		option(&to)
	}
	if to.tracers == nil {
		to.tracers = otel.GetTracerProvider()
	}
	if to.meters == nil {
		to.meters = otel.GetMeterProvider()
	}

	meter := to.meters.Meter(scope)
	o, err := newObserver(to.tracers.Tracer(scope), meter, cluster.Metrics())
	if err != nil {
		return nil, fmt.Errorf("distlockotel: create histograms: %w", err)
	}
	callback, err := registerCallback(meter, cluster)
	if err != nil {
		return nil, fmt.Errorf("distlockotel: register metrics: %w", err)
	}
	stopObserving := cluster.Observe(distlock.Observer{Waited: o.waited, Held: o.held})
	return sync.OnceFunc(func() {
		stopObserving()
		if err := callback.Unregister(); err != nil {
			otel.Handle(err)
		}
	}), nil
}
