// Package switching tests the migration from redsync in docs/migrating.md, and the overlapping
// updates in docs/deploying.md. tests/manual checks that the page shows the code in this file.
package switching

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/go-redsync/redsync/v4"

	"github.com/godistlock/distlock"
)

func doWithBoth(ctx context.Context, old *redsync.Mutex, cluster distlock.Locker, expiry time.Duration, work func(context.Context) error) error {
	if err := old.LockContext(ctx); err != nil {
		return err
	}
	defer old.UnlockContext(context.WithoutCancel(ctx))
	return cluster.Do(ctx, old.Name(), func(ctx context.Context, _ distlock.Fence) error {
		if ok, err := old.ExtendContext(ctx); !ok {
			return fmt.Errorf("the Redis lock may have expired: %w", err)
		}
		return work(ctx)
	}, distlock.Detached(expiry), distlock.Wait(15*time.Second))
}

type cronJob = func(ctx context.Context, tick time.Time) error

func onceWithBoth(rs *redsync.Redsync, key string, expiry time.Duration, job cronJob) cronJob {
	return func(ctx context.Context, tick time.Time) error {
		left := time.Until(tick.Add(expiry)) // a late run must not block the next tick
		if left < expiry/2 {
			return errors.New("too late to tell whether an old process has run this tick")
		}
		err := rs.NewMutex(key, redsync.WithExpiry(left)).TryLockContext(ctx)
		if errors.As(err, new(*redsync.ErrTaken)) {
			return nil // an old process has this tick
		}
		if err != nil {
			return err
		}
		return job(ctx, tick)
	}
}
