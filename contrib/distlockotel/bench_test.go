package distlockotel_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/distlockotel"
	"github.com/godistlock/distlock/distlocktest"
	"github.com/godistlock/distlock/internal/testkit/manyjobs"
)

// BenchmarkLock shows what Instrument adds to a lock call. The spans aren't exported.
func BenchmarkLock(b *testing.B) {
	for _, n := range []int{1, 64} {
		var keys []string
		for i := range n {
			keys = append(keys, fmt.Sprint("account-", i))
		}
		for _, setup := range []struct {
			name    string
			sampler sdktrace.Sampler
		}{{"plain", nil}, {"unsampled", sdktrace.NeverSample()}, {"sampled", sdktrace.AlwaysSample()}} {
			b.Run(fmt.Sprintf("keys=%d/%s", n, setup.name), func(b *testing.B) {
				cluster := distlocktest.New(b, 1).Member(0)
				if setup.sampler != nil {
					instrument(b, cluster, distlockotel.WithTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSampler(setup.sampler))))
				}
				b.ReportAllocs()
				for b.Loop() {
					if err := cluster.DoAll(b.Context(), keys, func(context.Context, distlock.Fence) error { return nil }); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}

// BenchmarkCollect compares a collection on the leader with a scrape of Cluster.Handler. Only jobs
// add series.
func BenchmarkCollect(b *testing.B) {
	for _, jobs := range []int{0, 1000} {
		b.Run(fmt.Sprint("jobs=", jobs), func(b *testing.B) {
			cluster := manyjobs.Leader(b, jobs)
			reader := instrument(b, cluster)
			b.Run("handler", func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					cluster.Handler().ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/metrics", nil))
				}
			})
			b.Run("reader", func(b *testing.B) {
				b.ReportAllocs()
				var collected metricdata.ResourceMetrics
				for b.Loop() {
					if err := reader.Collect(b.Context(), &collected); err != nil {
						b.Fatal(err)
					}
				}
			})
		})
	}
}

func instrument(b *testing.B, cluster *distlock.Cluster, options ...distlockotel.Option) sdkmetric.Reader {
	reader := sdkmetric.NewManualReader()
	meters := distlockotel.WithMeterProvider(sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader)))
	b.Cleanup(must(distlockotel.Instrument(cluster, append(options, meters)...)))
	return reader
}
