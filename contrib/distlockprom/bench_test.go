package distlockprom_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/godistlock/distlock/contrib/distlockprom"
	"github.com/godistlock/distlock/internal/testkit/manyjobs"
)

// BenchmarkScrape compares a scrape of the leader through a registry with one of Cluster.Handler.
// Only jobs add series.
func BenchmarkScrape(b *testing.B) {
	for _, jobs := range []int{0, 1000} {
		b.Run(fmt.Sprint("jobs=", jobs), func(b *testing.B) {
			cluster := manyjobs.Leader(b, jobs)
			registry := prometheus.NewRegistry()
			registry.MustRegister(distlockprom.NewCollector(cluster))
			b.Run("handler", func(b *testing.B) { scrape(b, cluster.Handler()) })
			b.Run("registry", func(b *testing.B) { scrape(b, promhttp.HandlerFor(registry, promhttp.HandlerOpts{})) })
		})
	}
}

func scrape(b *testing.B, h http.Handler) {
	b.ReportAllocs()
	for b.Loop() {
		reply := httptest.NewRecorder()
		h.ServeHTTP(reply, httptest.NewRequest(http.MethodGet, "/metrics", nil))
		if reply.Code != http.StatusOK {
			b.Fatalf("got status %d, want 200", reply.Code)
		}
	}
}
