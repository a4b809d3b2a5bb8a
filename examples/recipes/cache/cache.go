// Package cache prevents a cache stampede. One caller rebuilds a missing entry, while the others
// wait for it and then continue together. With Do, they would pass through the lock one at a time,
// and those at the back would time out.
package cache

import (
	"context"
	"errors"
	"time"

	"github.com/godistlock/distlock"
)

// Get returns an entry of a cache that all processes share. load reads the entry, and must see
// every write that has completed. rebuild computes the entry, stores it and returns it.
//
// Get blocks for the rebuild, and gives up waiting for other callers when ctx is done. A rebuild
// that has started continues even then, because the other callers depend on it. Its context is
// cancelled after 20 seconds, or if the lock is lost. Raise the TTL if that is too short, and keep
// the Wait well above it.
//
// If a rebuild fails, its caller gets the error. The others then take turns, so the next one tries
// again. In a large stampede, those at the back may then get ErrBusy even though the entry is back.
// If the cluster can't grant locks, a cache miss returns the lock call's error.
//
// A rebuild that has lost its lock can still overwrite a newer entry. Give entries an expiry, or
// store them through a guard with distlock.FenceFrom.
func Get[T any](ctx context.Context, locks distlock.Locker, key string,
	load func(context.Context) (entry T, found bool, err error),
	rebuild func(context.Context) (T, error),
) (T, error) {
	entry, found, err := load(ctx)
	if found || err != nil {
		return entry, err
	}
	wait, ttl := distlock.Wait(time.Minute), distlock.TTL(20*time.Second)
	lock, err := locks.TryLock(ctx, key, wait, ttl)
	if errors.Is(err, distlock.ErrBusy) {
		// Someone else is rebuilding. When they unlock, all shared requests are granted together.
		nothing := func(context.Context, distlock.Fence) error { return nil }
		if err := locks.Do(ctx, key, nothing, distlock.Shared(), wait); err != nil {
			return entry, err
		}
		if entry, found, err = load(ctx); found || err != nil {
			return entry, err
		}
		// The rebuild failed. Queue this time, because shared holders can keep TryLock failing.
		lock, err = locks.Lock(ctx, key, wait, ttl)
	}
	if err != nil {
		return entry, err
	}
	defer lock.Unlock(ctx)
	held := lock.Context(context.WithoutCancel(ctx)) // the others still need the entry if we give up
	if entry, found, err = load(held); !found && err == nil {
		entry, err = rebuild(held)
	}
	if err != nil {
		err = errors.Join(err, lock.Err()) // say so if the lock was lost
	}
	return entry, err
}
