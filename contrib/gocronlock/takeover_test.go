package gocronlock_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/contrib/gocronlock"
	"github.com/godistlock/distlock/internal/harness/scenario"
)

func TestLockerKeepsRunsApartThroughATakeover(t *testing.T) {
	scenario.DetachedRecipe{
		Expiry: time.Minute, WorkTime: 3 * time.Minute,
		Do: func(ctx context.Context, cluster *distlock.Cluster, work func()) error {
			locker := gocronlock.NewLocker(cluster, minGap)
			for {
				run, err := locker.Lock(ctx, "report")
				if err == nil {
					work()
					return run.Unlock(ctx)
				}
				isSkipped := errors.Is(err, distlock.ErrHeld) || errors.Is(err, context.DeadlineExceeded)
				if !isSkipped || scenario.Sleep(ctx, interval) != nil {
					return err
				}
			}
		},
	}.RunTakeovers(t)
}
