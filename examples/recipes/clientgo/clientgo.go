// Package clientgo implements a lock for client-go's leader election, for frameworks that require a
// resourcelock.Interface. In your own code, prefer Cluster.RunSingleton, which cancels its context
// as soon as the lock is lost.
//
// This lock and a Kubernetes Lease don't exclude each other, so a live service has to switch over
// in stages. See the [migration guide].
//
// # Choosing the cooldown
//
// client-go stops leading when it loses the lock, but not immediately: it treats a failed Update as
// transient and retries. To prevent two leaders, the cooldown must exceed the sum of:
//
//   - RetryPeriod (usually 2 s), while client-go waits for the next renewal;
//   - RenewDeadline (usually 10 s), while it retries that renewal;
//   - RenewDeadline again if ReleaseOnCancel is set, while it tries to step down.
//
// With the usual values, a cooldown of 25 s gives your controller 3 s to stop. A cooldown above
// SessionTTL needs a cluster with a Witness or a DataDir.
//
// # Shutting down
//
// Either set ReleaseOnCancel or exit when the election returns; otherwise the key stays locked for
// as long as the process runs. With ReleaseOnCancel, stop your controller before you cancel the
// election's context, because client-go doesn't wait for it and a release skips the cooldown.
//
// [migration guide]: https://github.com/godistlock/distlock/blob/main/docs/migrating.md
package clientgo

import (
	"context"
	"errors"
	"time"

	"k8s.io/client-go/tools/leaderelection/resourcelock"

	"github.com/godistlock/distlock"
)

// longest is the maximum Wait and TTL. Passing it overrides any short values in Config.Defaults.
const longest = 30 * 24 * time.Hour

// NewLock returns a value for leaderelection.LeaderElectionConfig.Lock. All processes must use the
// same key, and each needs a unique, non-empty identity, such as its pod name.
//
// client-go retries after every error, so the lock calls abort if the cluster rejects it with
// distlock.ErrInvalid. Pass the function that cancels the election's context, and report
// context.Cause when the election returns.
func NewLock(cluster *distlock.Cluster, key, identity string, cooldown time.Duration, abort context.CancelCauseFunc) resourcelock.Interface {
	return &electionLock{cluster: cluster, key: key, identity: identity, cooldown: cooldown, abort: abort}
}

type record = resourcelock.LeaderElectionRecord

type electionLock struct {
	cluster       *distlock.Cluster
	key, identity string
	cooldown      time.Duration
	abort         context.CancelCauseFunc
	lock          *distlock.Lock
}

func (e *electionLock) Get(ctx context.Context) (*record, []byte, error) {
	holders, err := e.cluster.Holders(ctx, e.key)
	r := &record{LeaseDurationSeconds: 1}
	if len(holders) > 0 {
		r.HolderIdentity = string(holders[0].Value)
	}
	return r, []byte(time.Now().String()), err // new bytes tell client-go that the holder is alive
}

func (e *electionLock) Update(ctx context.Context, r record) error {
	switch {
	case r.HolderIdentity == "": // the leader steps down
		return e.lock.Unlock(ctx)
	case e.lock != nil && e.lock.Err() == nil:
		return e.lock.Extend(ctx, longest)
	}
	lock, err := e.cluster.TryLock(ctx, e.key, distlock.Value([]byte(e.identity)),
		distlock.Cooldown(e.cooldown), distlock.Wait(longest), distlock.TTL(longest))
	if err == nil {
		e.lock = lock
	} else if errors.Is(err, distlock.ErrInvalid) {
		e.abort(err)
	}
	return err
}

func (e *electionLock) Create(ctx context.Context, r record) error { return e.Update(ctx, r) }
func (e *electionLock) Identity() string                           { return e.identity }
func (e *electionLock) Describe() string                           { return e.key }
func (e *electionLock) RecordEvent(string)                         {}
