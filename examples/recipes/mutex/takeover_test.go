package mutex

import (
	"context"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/scenario"
)

func TestMutexOutlastsATakeover(t *testing.T) {
	for name, expiry := range map[string]time.Duration{"short": time.Minute, "long": 3 * time.Minute} {
		t.Run(name, scenario.DetachedRecipe{
			Expiry: expiry, WorkTime: expiry / 5 * 4,
			Do: func(ctx context.Context, cluster *distlock.Cluster, work func()) error {
				m := New(cluster, "k", expiry, time.Hour)
				if err := m.Lock(ctx); err != nil {
					return err
				}
				work()
				return m.Unlock(ctx)
			},
		}.RunTakeovers)
	}
}
