package migrations

import (
	"context"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/scenario"
)

func TestRunDetachedOutlastsATakeover(t *testing.T) {
	const expiry = 2 * time.Minute
	scenario.DetachedRecipe{
		Expiry: expiry, WorkTime: expiry / 5 * 4,
		Do: func(ctx context.Context, cluster *distlock.Cluster, work func()) error {
			return RunDetached(ctx, cluster, expiry, func() error {
				work()
				return nil
			})
		},
	}.RunTakeovers(t)
}
