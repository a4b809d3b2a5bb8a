package goose

import (
	"context"
	"testing"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/harness/scenario"
)

func TestLockerOutlastsATakeover(t *testing.T) {
	scenario.DetachedRecipe{
		Expiry: expiry, WorkTime: expiry / 5 * 4,
		Do: func(ctx context.Context, cluster *distlock.Cluster, work func()) error {
			locker := NewLocker(cluster, expiry)
			if err := locker.Lock(ctx, nil); err != nil {
				return err
			}
			work()
			return locker.Unlock(ctx, nil)
		},
	}.RunTakeovers(t)
}
