package distlockotel_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	exporter "go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/metric/noop"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/distlockotel"
	"github.com/godistlock/distlock/distlocktest"
)

// After the leader change, one process has gained the cluster's metrics and another has lost them.
func TestPrometheusExporterAgreesWithTheHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		witness := distlocktest.NewWitness()
		c := distlocktest.New(t, 3, func(_ int, c *distlock.Config) { c.Witness = witness })
		var exported [3]http.Handler
		for i := range exported {
			var meters distlockotel.Option
			meters, exported[i] = newExporter()
			defer must(distlockotel.Instrument(c.Member(i), meters))()
			lock := must(c.Member(i).Lock(t.Context(), "key"))
			c.Member(i).TryLock(t.Context(), "key") // a failure is not in the histogram of waits
			time.Sleep(50 * time.Millisecond)
			lock.Unlock(t.Context())
		}
		compare := func() {
			synctest.Wait()
			for i := range exported {
				if name := fmt.Sprintf(`distlock_witness_timeout_seconds[group="distlock" member="m%d"]`, i); scrape(exported[i])[name] == 0 {
					t.Errorf("%s is missing", name)
				}
				wantSameSeries(t, exported[i], c.Member(i))
			}
		}
		compare()
		leader := c.Leader()
		c.Cut(leader)
		must(c.Member((leader+1)%3).Lock(t.Context(), "key")) // waits for the next leader
		time.Sleep(time.Second)
		compare()
	})
}

// wantSameSeries compares what OpenTelemetry exports with c's own /metrics.
func wantSameSeries(t *testing.T, exported http.Handler, c *distlock.Cluster) {
	t.Helper()
	got, want := scrape(exported), scrape(c.Handler())
	useOwnShares(want)
	for series, value := range want {
		if v, ok := got[series]; !ok || math.Abs(v-value) > 1e-9 {
			t.Errorf("%s = %v (exported: %v), want %v", series, v, ok, value)
		}
		delete(got, series)
	}
	if len(got) > 0 {
		t.Errorf("unexpected series: %v", got)
	}
}

// useOwnShares gives each counter of the cluster the value of the process's share in it.
func useOwnShares(series map[string]float64) {
	for name, value := range maps.Clone(series) {
		if counter, ok := strings.CutPrefix(name, "distlock_leader_"); ok && !strings.HasPrefix(counter, "changes") {
			series["distlock_cluster_"+counter] = value
		}
	}
}

// A backend adds up the deltas of all processes.
func TestDeltasCountEachGrantOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 3)
		deltas := func(sdkmetric.InstrumentKind) metricdata.Temporality { return metricdata.DeltaTemporality }
		var readers []*sdkmetric.ManualReader
		for i := range 3 {
			reader := sdkmetric.NewManualReader(sdkmetric.WithTemporalitySelector(deltas))
			meters := distlockotel.WithMeterProvider(sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader)))
			defer must(distlockotel.Instrument(c.Member(i), meters))()
			readers = append(readers, reader)
		}
		lock := func(member, times int) {
			for range times {
				must(c.Member(member).Lock(t.Context(), "key")).Unlock(t.Context())
			}
		}
		wantDeltas := func(when string, want float64) {
			t.Helper()
			sums := collectSums(t, readers)
			if grants, releases := sums["distlock.cluster.grants"], sums["distlock.cluster.releases"]; grants != want || releases != want {
				t.Errorf("%s: %v grants and %v releases, want %v", when, grants, releases, want)
			}
		}
		leader := c.Leader()
		other := (leader + 1) % 3
		lock(other, 20)
		wantDeltas("at first", 20)
		wantDeltas("without a grant", 0)
		lock(other, 5)
		c.Member(leader).Leave(t.Context())
		lock(other, 3)
		wantDeltas("around a change of the leader", 8)
		wantDeltas("after the change", 0)
	})
}

// collectSums adds up the counters of all readers, by name.
func collectSums(t *testing.T, readers []*sdkmetric.ManualReader) map[string]float64 {
	sums := map[string]float64{}
	for _, reader := range readers {
		var all metricdata.ResourceMetrics
		if err := reader.Collect(t.Context(), &all); err != nil {
			t.Fatal(err)
		}
		for _, m := range all.ScopeMetrics[0].Metrics {
			sum, _ := m.Data.(metricdata.Sum[float64])
			for _, point := range sum.DataPoints {
				sums[m.Name] += point.Value
			}
		}
	}
	return sums
}

func TestSpansDescribeWaitsAndHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 2, func(i int, c *distlock.Config) { c.Group, c.Name = "shop", fmt.Sprint("shop-", i) })
		tracers, spans := newRecorder()
		defer must(distlockotel.Instrument(c.Member(0), distlockotel.WithTracerProvider(tracers)))()
		ctx, parent := tracers.Tracer("test").Start(t.Context(), "request")

		blocker := must(c.Member(1).Lock(ctx, "key"))
		time.AfterFunc(time.Second, func() { blocker.Unlock(ctx) })
		times := []time.Time{time.Now()}
		lock := must(c.Member(0).Lock(ctx, "key", distlock.Shared()))
		times = append(times, time.Now())
		time.Sleep(time.Second)
		times = append(times, time.Now())
		lock.Unlock(ctx)

		common := fmt.Sprintf("distlock.fence=%d,distlock.group=shop,distlock.key=key,distlock.mode=shared", lock.Fence())
		for i, want := range []string{"distlock wait: distlock.behind=shop-1," + common, "distlock hold: " + common} {
			span := spans.Ended()[i]
			set := attribute.NewSet(span.Attributes()...)
			if got := span.Name() + ": " + set.Encoded(attribute.DefaultEncoder()); got != want {
				t.Errorf("got  %s\nwant %s", got, want)
			}
			if !span.StartTime().Equal(times[i]) || !span.EndTime().Equal(times[i+1]) {
				t.Errorf("%s lasts from %v to %v, want %v", span.Name(), span.StartTime(), span.EndTime(), times[i:i+2])
			}
			if !span.Parent().Equal(parent.SpanContext()) || span.Status().Code != codes.Unset {
				t.Errorf("%s has the parent %v and the status %v", span.Name(), span.Parent(), span.Status())
			}
		}
	})
}

func TestFailedCallsAndLostLocksAreErrors(t *testing.T) {
	withSpans(t, func(t *testing.T, c *distlock.Cluster, spans *tracetest.SpanRecorder) {
		lock := must(c.Lock(t.Context(), "key", distlock.TTL(time.Second)))
		_, failure := c.Lock(t.Context(), "key", distlock.Wait(100*time.Millisecond))
		<-lock.Done()
		synctest.Wait()
		for i, want := range []error{failure, lock.Err()} {
			if got := spans.Ended()[i+1].Status(); got.Code != codes.Error || got.Description != want.Error() {
				t.Errorf("the status is %v, want the error %v", got, want)
			}
		}
	})
}

func TestFailedSpansHaveAnErrorType(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := distlocktest.New(t, 3)
		c, ctx := cluster.Member(0), t.Context()
		tracers, spans := newRecorder()
		defer must(distlockotel.Instrument(c, distlockotel.WithTracerProvider(tracers)))()

		lock := must(c.Lock(ctx, "key", distlock.TTL(time.Second)))
		c.TryLock(ctx, "key")
		c.Lock(ctx, "key", distlock.Wait(100*time.Millisecond))
		c.Lock(lock.Context(ctx), "key")
		c.Lock(ctx, "")
		<-lock.Done()
		synctest.Wait()
		lock = must(c.Lock(ctx, "key"))
		cluster.Cut(0)
		<-lock.Done()
		c.Lock(ctx, "key", distlock.Wait(time.Second))

		var got []string
		for _, span := range spans.Ended() {
			set := attribute.NewSet(span.Attributes()...)
			value, _ := set.Value("error.type")
			got = append(got, value.AsString())
		}
		if want := []string{"", "", "timeout", "deadlock", "invalid", "expired", "", "session", "no_quorum"}; !slices.Equal(got, want) {
			t.Errorf("got the error types %q, want %q", got, want)
		}
	})
}

func TestOnlyABusyTryLockIsNoError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := distlocktest.New(t, 3)
		c := cluster.Member(0)
		defer must(cluster.Member(1).Lock(t.Context(), "key")).Unlock(t.Context())
		tracers, spans := newRecorder()
		defer must(distlockotel.Instrument(c, distlockotel.WithTracerProvider(tracers)))()
		check := func(call string, wantStatus codes.Code, wantBusy bool) {
			t.Helper()
			span := spans.Ended()[0]
			busy := slices.Contains(span.Attributes(), attribute.Bool("distlock.busy", true))
			if span.Status().Code != wantStatus || busy != wantBusy {
				t.Errorf("%s: got the status %v and busy %t, want %v and %t", call, span.Status(), busy, wantStatus, wantBusy)
			}
			spans.Reset()
		}
		c.TryLock(t.Context(), "key")
		check("TryLock", codes.Unset, true)
		c.TryLockAll(t.Context(), []string{"free", "key"})
		check("TryLockAll", codes.Unset, true)
		c.Lock(t.Context(), "key", distlock.Wait(time.Second))
		check("Lock with a timeout", codes.Error, false)

		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		c.Lock(ctx, "key")
		check("a cancelled Lock", codes.Error, false)

		cluster.Cut(0)
		ctx, cancel = context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		c.TryLock(ctx, "key")
		check("TryLock in an outage", codes.Error, false)
	})
}

func TestKeysAreBoundedAndValidText(t *testing.T) {
	withSpans(t, func(t *testing.T, c *distlock.Cluster, spans *tracetest.SpanRecorder) {
		must(c.LockAll(t.Context(), strings.Fields("a\xff b c d e f g h i j k l m n o p q")))
		want := attribute.String("distlock.key", "a\uFFFD,b,c,d,e,f,g,h,i,j,k,l,m,n,o,p")
		if got := spans.Ended()[0].Attributes(); !slices.Contains(got, want) {
			t.Errorf("the attributes are %v, want %v", got, want)
		}
	})
}

func TestNothingIsReportedAfterStopOrAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 1).Member(0)
		tracers, spans := newRecorder()
		meters, exported := newExporter()
		stop := must(distlockotel.Instrument(c, distlockotel.WithTracerProvider(tracers), meters))
		stop()
		stop()
		_, err := distlockotel.Instrument(c, distlockotel.WithTracerProvider(tracers), distlockotel.WithMeterProvider(failingProvider{}))
		if !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("Instrument returned %v, want the meter's error", err)
		}
		must(c.Lock(t.Context(), "key")).Unlock(t.Context())
		if series := scrape(exported); len(series) > 0 || len(spans.Ended()) > 0 {
			t.Errorf("got %d spans and the series %v", len(spans.Ended()), series)
		}
	})
}

type (
	failingProvider struct{ noop.MeterProvider }
	failingMeter    struct{ noop.Meter }
)

func (failingProvider) Meter(string, ...metric.MeterOption) metric.Meter { return failingMeter{} }

func (failingMeter) RegisterCallback(metric.Callback, ...metric.Observable) (metric.Registration, error) {
	return nil, errors.ErrUnsupported
}

// withSpans runs test with one instrumented process in virtual time.
func withSpans(t *testing.T, test func(*testing.T, *distlock.Cluster, *tracetest.SpanRecorder)) {
	synctest.Test(t, func(t *testing.T) {
		c := distlocktest.New(t, 1).Member(0)
		tracers, spans := newRecorder()
		defer must(distlockotel.Instrument(c, distlockotel.WithTracerProvider(tracers)))()
		test(t, c, spans)
	})
}

func newRecorder() (*sdktrace.TracerProvider, *tracetest.SpanRecorder) {
	spans := tracetest.NewSpanRecorder()
	return sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans)), spans
}

// newExporter returns OpenTelemetry's Prometheus exporter, without its own labels and series.
func newExporter() (distlockotel.Option, http.Handler) {
	registry := prometheus.NewRegistry()
	reader := must(exporter.New(exporter.WithRegisterer(registry), exporter.WithoutScopeInfo(), exporter.WithoutTargetInfo()))
	meters := sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))
	return distlockotel.WithMeterProvider(meters), promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
}

// scrape returns the value of each series, by its name and sorted labels.
func scrape(h http.Handler) map[string]float64 {
	answer := httptest.NewRecorder()
	h.ServeHTTP(answer, httptest.NewRequest("GET", "/metrics", nil))
	values := map[string]float64{}
	for line := range strings.Lines(answer.Body.String()) {
		if !strings.HasPrefix(line, "#") {
			series, value, _ := strings.Cut(strings.TrimSpace(line), "} ")
			name, labels, _ := strings.Cut(series, "{")
			values[fmt.Sprint(name, slices.Sorted(strings.SplitSeq(labels, ",")))] = must(strconv.ParseFloat(value, 64))
		}
	}
	return values
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
