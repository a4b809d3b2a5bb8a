package migrations

import (
	"context"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/testkit/scenario"
)

func recipe() scenario.DetachedRecipe {
	const expiry = 2 * time.Minute
	return scenario.DetachedRecipe{
		Expiry: expiry, WorkTime: expiry / 5 * 4,
		Do: func(ctx context.Context, cluster *distlock.Cluster, work func()) error {
			return RunDetached(ctx, cluster, expiry, alwaysPending, func() error {
				work()
				return nil
			})
		},
	}
}

func TestRunDetachedOutlastsATakeover(t *testing.T) { recipe().RunTakeovers(t) }

func TestRunDetachedFailsIfItsLockCannotBeStored(t *testing.T) { recipe().RunRefusals(t) }
