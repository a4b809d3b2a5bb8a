// Telemetry prints the names of the spans, metrics and attributes that distlockotel reports. It
// must compile with every release that has the adapter.
//
//nolint:forbidigo // a standalone program
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/distlockotel"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	cluster, err := distlock.JoinContext(ctx, distlock.Config{Bind: "127.0.0.1:0", Expect: 1})
	if err != nil {
		return err
	}
	defer cluster.Close()
	spans, reader := tracetest.NewSpanRecorder(), metric.NewManualReader()
	stop, err := distlockotel.Instrument(cluster,
		distlockotel.WithTracerProvider(trace.NewTracerProvider(trace.WithSpanProcessor(spans))),
		distlockotel.WithMeterProvider(metric.NewMeterProvider(metric.WithReader(reader))))
	if err != nil {
		return err
	}
	defer stop()

	lock, err := cluster.Lock(ctx, "key")
	if err != nil {
		return err
	}
	if _, err := cluster.TryLock(ctx, "key"); !errors.Is(err, distlock.ErrHeld) {
		return fmt.Errorf("TryLock of a held key: %v", err)
	}
	var collected metricdata.ResourceMetrics
	if err := errors.Join(lock.Unlock(ctx), reader.Collect(ctx, &collected)); err != nil {
		return err
	}

	for _, span := range spans.Ended() {
		printAttributes(fmt.Sprintf("span %q", span.Name()), span.Attributes())
	}
	for _, scope := range collected.ScopeMetrics {
		for _, m := range scope.Metrics {
			var first attribute.Set
			switch data := m.Data.(type) {
			case metricdata.Gauge[float64]:
				first = data.DataPoints[0].Attributes
			case metricdata.Sum[float64]:
				first = data.DataPoints[0].Attributes
			case metricdata.Histogram[float64]:
				first = data.DataPoints[0].Attributes
			default:
				return fmt.Errorf("%s has the unknown type %T", m.Name, data)
			}
			printAttributes(fmt.Sprintf("%T %s with the unit %q", m.Data, m.Name, m.Unit), first.ToSlice())
		}
	}
	return nil
}

func printAttributes(owner string, attributes []attribute.KeyValue) {
	for _, a := range attributes {
		fmt.Println(owner, "has", a.Key)
	}
}
