package distlockotel

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/godistlock/distlock"
)

// maxKeys limits the number of keys recorded in a span. Keep the package comment in sync.
const maxKeys = 16

// observer records each wait and hold as a span and in a histogram.
type observer struct {
	tracer       trace.Tracer
	waits, holds metric.Float64Histogram
	group        string
	process      metric.MeasurementOption // the "group" and "member" attributes
}

func newObserver(tracer trace.Tracer, meter metric.Meter, all []distlock.Metric) (*observer, error) {
	o := &observer{tracer: tracer}
	for _, m := range all {
		var err error
		switch m.Name {
		case waitSeconds:
			o.group = m.Labels["group"]
			o.process = attributes(m)
			o.waits, err = newHistogram(meter, m)
		case holdSeconds:
			o.holds, err = newHistogram(meter, m)
		}
		if err != nil {
			return nil, err
		}
	}
	return o, nil
}

func newHistogram(meter metric.Meter, m distlock.Metric) (metric.Float64Histogram, error) {
	return meter.Float64Histogram(instrumentName(m.Name), metric.WithUnit("s"), metric.WithDescription(m.Help),
		metric.WithExplicitBucketBoundaries(slices.Sorted(maps.Keys(m.Buckets))...))
}

func (o *observer) waited(ctx context.Context, w distlock.WaitInfo) {
	if w.Err == nil && !w.IsJob {
		o.waits.Record(ctx, w.Took.Seconds(), o.process)
	}
	_, span := o.tracer.Start(ctx, "distlock wait", trace.WithTimestamp(w.Began))
	o.describe(span, w.Keys, w.Mode, w.Fence, waitFailure(w))
	if errors.Is(w.Err, distlock.ErrHeld) {
		span.SetAttributes(attribute.Bool("distlock.busy", true))
	}
	if w.Behind != "" {
		span.SetAttributes(attribute.String("distlock.behind", validText(w.Behind)))
	}
	span.End(trace.WithTimestamp(w.Began.Add(w.Took)))
}

// waitFailure returns w's error, or nil if a healthy service has such errors too.
func waitFailure(w distlock.WaitInfo) error {
	switch {
	case errors.Is(w.Err, distlock.ErrNoQuorum): // also matches the context's error
		return w.Err
	case errors.Is(w.Err, distlock.ErrHeld): // not ErrBusy, which a timeout matches too
		return nil
	case w.IsJob && (errors.Is(w.Err, context.Canceled) || errors.Is(w.Err, distlock.ErrLeaving)):
		return nil // the job no longer needs its turn, as in every graceful shutdown
	}
	return w.Err
}

func (o *observer) held(ctx context.Context, h distlock.Hold) {
	o.holds.Record(ctx, h.Took.Seconds(), o.process)
	if errors.Is(h.Err, distlock.ErrUnlocked) {
		h.Err = nil // a normal release isn't an error
	}
	_, span := o.tracer.Start(ctx, "distlock hold", trace.WithTimestamp(h.Began))
	o.describe(span, h.Keys, h.Mode, h.Fence, h.Err)
	span.End(trace.WithTimestamp(h.Began.Add(h.Took)))
}

func (o *observer) describe(span trace.Span, keys []string, mode distlock.Mode, fence distlock.Fence, err error) {
	if !span.IsRecording() {
		return
	}
	span.SetAttributes(
		attribute.String("distlock.group", validText(o.group)),
		attribute.String("distlock.key", validText(strings.Join(keys[:min(len(keys), maxKeys)], ","))),
		attribute.String("distlock.mode", string(mode)),
	)
	if fence != 0 {
		span.SetAttributes(attribute.Int64("distlock.fence", int64(fence)))
	}
	if err != nil {
		span.SetAttributes(attribute.String("error.type", errorType(err)))
		span.SetStatus(codes.Error, validText(err.Error()))
	}
}

// validText replaces invalid UTF-8, which would make an OTLP exporter drop the whole batch.
func validText(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }
