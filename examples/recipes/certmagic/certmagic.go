// Package certmagic adds cluster-wide locks to any certmagic storage, so that only one process
// orders each certificate.
//
// certmagic's Lock and Unlock can't report a lost lock, so the locks are Detached. No fixed expiry
// would be long enough, because certmagic keeps its lock while it retries a failed order for up to
// 30 days. Each lock is therefore renewed in the background. The cluster needs a Witness or a
// DataDir, or Lock and TryLock fail with distlock.ErrInvalid.
//
// If a pause, a partition or a witness outage keeps a process from renewing its lock before it
// expires, a second process may order the same certificate, which counts against your certificate
// authority's rate limit.
package certmagic

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/caddyserver/certmagic"

	"github.com/godistlock/distlock"
)

const (
	// expiry is how long a lock lasts without renewal, and so how long a crash blocks its name.
	expiry = 2 * time.Minute
	// renewInterval leaves most of the expiry for riding out a pause or an outage.
	renewInterval = expiry / 6
)

// maxWait overrides any short Wait in Config.Defaults, so that only the context limits the wait.
const maxWait = 30 * 24 * time.Hour

// Storage is a certmagic.Storage whose locks come from a cluster.
type Storage struct {
	// Embedding the interface instead of a concrete type hides the store's optional lock methods.
	// An inherited TryLock, for example, would create a lock file that Unlock never removes.
	certmagic.Storage

	cluster *distlock.Cluster
	unlocks sync.Map // an unlockFunc for each held key
}

type unlockFunc = func(context.Context) error

// NewStorage returns a value for certmagic.Config.Storage. The cluster provides only the locks:
// certificates are stored in shared, which must present the same data to every process.
func NewStorage(cluster *distlock.Cluster, shared certmagic.Storage) *Storage {
	return &Storage{Storage: shared, cluster: cluster}
}

// keyOf normalizes name the way certmagic normalizes its storage paths, so that all spellings of a
// domain share one lock.
func keyOf(name string) string {
	return "certmagic/" + certmagic.StorageKeys.Safe(name)
}

// Lock blocks until it acquires name or ctx is cancelled.
func (s *Storage) Lock(ctx context.Context, name string) error {
	lock, err := s.cluster.Lock(ctx, keyOf(name), distlock.Detached(expiry), distlock.Wait(maxWait))
	if err != nil {
		return err
	}
	return s.keep(ctx, lock)
}

// TryLock acquires name if it is free. certmagic uses it when refreshing renewal information.
func (s *Storage) TryLock(ctx context.Context, name string) (bool, error) {
	lock, err := s.cluster.TryLock(ctx, keyOf(name), distlock.Detached(expiry), distlock.Wait(maxWait))
	if err == nil {
		err = s.keep(ctx, lock)
	}
	if errors.Is(err, distlock.ErrBusy) {
		return false, nil
	}
	return err == nil, err
}

// Unlock releases name. If the process lost its session in the meantime, the error matches
// distlock.ErrNotHeld, but the name is still released once the cluster is reachable.
func (s *Storage) Unlock(ctx context.Context, name string) error {
	if unlock, ok := s.unlocks.LoadAndDelete(keyOf(name)); ok {
		return unlock.(unlockFunc)(ctx)
	}
	return distlock.ErrNotHeld
}

// keep renews lock until Unlock. It fails if an earlier caller is still working under a lost lock,
// because that caller's Unlock would release the new one.
func (s *Storage) keep(ctx context.Context, lock *distlock.Lock) error {
	renewing, stop := context.WithCancel(context.WithoutCancel(ctx))
	var renewal sync.WaitGroup
	renewal.Go(func() { s.renew(renewing, lock) })
	unlock := func(ctx context.Context) error {
		stop()
		renewal.Wait()
		return lock.Unlock(ctx)
	}
	if _, busy := s.unlocks.LoadOrStore(lock.Key(), unlock); busy {
		return errors.Join(fmt.Errorf("%q: %w", lock.Key(), distlock.ErrBusy), unlock(ctx))
	}
	return nil
}

// renew keeps extending lock until ctx is cancelled or the cluster stops.
func (s *Storage) renew(ctx context.Context, lock *distlock.Lock) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.cluster.Done():
			return
		case <-time.After(renewInterval):
		}
		if err := lock.Extend(ctx, expiry); errors.Is(err, distlock.ErrNotHeld) {
			// The key stays locked after a lost session or a late renewal, but only the handle can
			// extend it. If this fails too, the next round tries again.
			_ = s.cluster.Extend(ctx, lock.Handle(), expiry)
		}
	}
}
