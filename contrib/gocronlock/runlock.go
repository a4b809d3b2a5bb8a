package gocronlock

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/godistlock/distlock"
)

// A gocron job can't notice that its process has lost its session, so an ordinary lock would let
// the next run start beside it. While a job runs, its process therefore renews a detached lock.
// That lock has a key of its own, because only keys that end in gapSuffix can still be detached
// when the cluster is short of memory.

const (
	// runExpiry is how long a crash during a run blocks the job.
	runExpiry = time.Minute
	// renewInterval leaves most of runExpiry for riding out a pause or an outage.
	renewInterval = runExpiry / 4
)

// runLock is the detached lock of a name's running jobs.
type runLock struct {
	cluster *distlock.Cluster
	key     string
	name    *distlock.Lock // the ordinary lock on the jobs' name
	lock    *distlock.Lock // belongs to keep until it has returned
	stop    context.CancelFunc
	keeping sync.WaitGroup
}

// lockRun acquires the detached lock that goes with the lock on a name, and keeps it until release
// is called. The error matches distlock.ErrHeld if the key is in use.
func lockRun(ctx context.Context, cluster *distlock.Cluster, name *distlock.Lock) (*runLock, error) {
	r := &runLock{cluster: cluster, key: name.Key() + runSuffix, name: name}
	if err := r.acquire(ctx); err != nil {
		return nil, err
	}
	ctx, r.stop = context.WithCancel(context.Background()) // a job can outlast its context
	r.keeping.Go(func() { r.keep(ctx) })
	return r, nil
}

func (r *runLock) acquire(ctx context.Context) error {
	lock, err := r.cluster.TryLock(ctx, r.key, distlock.Detached(runExpiry), distlock.Wait(longest))
	if err == nil {
		r.lock = lock
	}
	return err
}

// keep renews the lock until ctx is done, the cluster stops or either key is force-unlocked.
func (r *runLock) keep(ctx context.Context) {
	ticker := time.NewTicker(renewInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		case <-r.cluster.Done():
			return
		}
		if errors.Is(r.lock.Err(), distlock.ErrForced) || errors.Is(r.name.Err(), distlock.ErrForced) {
			return
		}
		_ = r.renew(ctx) // the next tick retries
	}
}

func (r *runLock) renew(ctx context.Context) error {
	err := r.lock.Extend(ctx, runExpiry)
	if errors.Is(err, distlock.ErrNotHeld) {
		// The key stays locked after a lost session, but only the handle can extend it.
		err = r.cluster.Extend(ctx, r.lock.Handle(), runExpiry)
	}
	if errors.Is(err, distlock.ErrNotHeld) {
		// The lock has expired in a long outage, but the job may run for many more ticks.
		err = r.acquire(ctx)
	}
	return err
}

// release stops the renewals and unlocks. If that fails, the lock expires.
func (r *runLock) release(ctx context.Context) {
	r.stop()
	r.keeping.Wait()
	_ = r.lock.Unlock(ctx)
}
