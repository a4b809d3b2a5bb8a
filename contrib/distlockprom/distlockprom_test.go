package distlockprom_test

import (
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/distlockprom"
	"github.com/godistlock/distlock/distlocktest"
)

// newCluster returns three voters with a witness, which together have all metrics.
func newCluster(t *testing.T) *distlocktest.Cluster {
	witness := distlocktest.NewWitness()
	return distlocktest.New(t, 3, func(_ int, c *distlock.Config) { c.Witness = witness })
}

func TestCollectorAgreesWithTheHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		for i := range 3 {
			collector := distlockprom.NewCollector(c.Member(i))
			lock, err := c.Member(i).Lock(t.Context(), "key")
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(50 * time.Millisecond)
			lock.Unlock(t.Context())
			synctest.Wait()

			want := httptest.NewRecorder()
			c.Member(i).Handler().ServeHTTP(want, httptest.NewRequest("GET", "/metrics", nil))
			if err := testutil.CollectAndCompare(collector, want.Body); err != nil {
				t.Error(err)
			}
			if problems, err := testutil.CollectAndLint(collector); err != nil || len(problems) > 0 {
				t.Errorf("Prometheus' linter reports %v, %v", problems, err)
			}
		}
	})
}

func TestMembersShareARegistry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		registry := prometheus.NewPedanticRegistry()
		for i := range 3 {
			registry.MustRegister(distlockprom.NewCollector(c.Member(i)))
		}
		for name, want := range map[string]int{"distlock_ready": 3, "distlock_cluster_voters": 1, "distlock_witness_failing": 3} {
			if got, err := testutil.GatherAndCount(registry, name); got != want || err != nil {
				t.Errorf("%s has %d series (%v), want %d", name, got, err, want)
			}
		}
	})
}
