// Package renewal keeps a Detached lock for as long as its work takes, so that the expiry can be
// short and a crash doesn't block the key for long:
//
//	lock, err := cluster.Lock(ctx, key, distlock.Detached(expiry), distlock.Wait(wait))
//	if err != nil {
//		return err
//	}
//	defer lock.Unlock(context.WithoutCancel(ctx))
//	defer renewal.Start(cluster, lock, expiry).Stop()
//	return work()
//
// Nothing can be renewed during a pause, a partition or a witness outage, but the lock keeps
// expiring. Choose an expiry of at least twice the longest outage that the work must survive.
// After an outage, Unlock returns ErrNotHeld even if the key stayed locked, so use Until to tell
// whether the work may have overlapped. Work that hangs keeps its lock until the process exits.
//
// An expiry above SessionTTL needs a cluster with a Witness or a DataDir. Pass the same expiry to
// Lock and Start, so that a cluster that can't store it refuses it before the work begins.
package renewal

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/godistlock/distlock"
)

// Renewer renews one lock in the background.
type Renewer struct {
	lock    *distlock.Lock
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu    sync.Mutex // guards the fields below
	until time.Time
	err   error
}

// Start renews lock, which must be Detached, until Stop is called, the lock is gone, or the cluster
// stops or rejects the expiry as invalid. It takes no context, because work that ignores
// cancellation still needs its lock.
func Start(cluster *distlock.Cluster, lock *distlock.Lock, expiry time.Duration) *Renewer {
	ctx, cancel := context.WithCancel(context.Background())
	r := &Renewer{lock: lock, cancel: cancel}
	r.running.Go(func() { r.run(ctx, cluster, expiry) })
	return r
}

// Stop stops the renewals. It doesn't release the lock.
func (r *Renewer) Stop() {
	r.cancel()
	r.running.Wait()
}

// Until returns the time until which the last confirmed renewal can be relied on. Unlike Lock.Done,
// it remains useful after an outage. It returns the zero time before the first renewal, and once
// the lock is known to be gone.
func (r *Renewer) Until() time.Time {
	if err := r.lock.Err(); errors.Is(err, distlock.ErrUnlocked) || errors.Is(err, distlock.ErrForced) || errors.Is(err, distlock.ErrMoved) {
		return time.Time{}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.until
}

// Err returns why the latest renewal has failed, or nil.
func (r *Renewer) Err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.err
}

// record stores the result of a renewal that, if it has succeeded, can be relied on until then.
func (r *Renewer) record(until time.Time, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch r.err = err; {
	case err == nil:
		r.until = until
	case errors.Is(err, distlock.ErrNotHeld):
		r.until = time.Time{}
	}
}

// run renews immediately, and then on a ticker instead of sleeping between calls. An expiry counts
// from a moment during the call that set it, so a slow reply has already used up part of it.
func (r *Renewer) run(ctx context.Context, cluster *distlock.Cluster, expiry time.Duration) {
	ticker := time.NewTicker(expiry / 4)
	defer ticker.Stop()
	for {
		began := time.Now()
		err := r.lock.Extend(ctx, expiry)
		if errors.Is(err, distlock.ErrNotHeld) {
			// After a lost session or a late renewal, the key may well be locked still, but only the
			// handle can extend it.
			err = cluster.Extend(ctx, r.lock.Handle(), expiry)
		}
		if errors.Is(err, context.Canceled) { // by Stop
			return
		}
		r.record(began.Add(expiry/5*4), err) // the rest allows for clock drift
		if errors.Is(err, distlock.ErrNotHeld) || errors.Is(err, distlock.ErrInvalid) {
			return
		}
		select {
		case <-ticker.C: // also retries after any other error
		case <-ctx.Done():
			return
		case <-cluster.Done():
			return
		}
	}
}
