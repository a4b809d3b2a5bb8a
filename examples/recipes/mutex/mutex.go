// Package mutex adapts distlock to a plain Lock/Unlock interface, for code that has no way to learn
// that it has lost its lock.
//
// Like a Redis lock, the key stays locked until it is unlocked or expires, even if the holder is
// paused, partitioned or shut down. See [the manual] for the trade-offs.
//
// Always defer Unlock, and let it run before Cluster.Leave. A missed Unlock blocks other processes
// until the lock expires, and blocks its own Mutex forever, because the Mutex can't tell it from an
// Unlock that is merely late.
//
// [the manual]: https://github.com/godistlock/distlock/blob/main/docs/detached.md
package mutex

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/godistlock/distlock"
)

// Mutex is a distributed lock on one key. It is safe for concurrent use. Goroutines that share it
// queue in the cluster, so errors, metrics and the dashboard report their contention.
type Mutex struct {
	locker       distlock.Locker
	key          string
	expiry, wait time.Duration

	mu       sync.Mutex     // guards the fields below
	held     *distlock.Lock // set from Lock to Unlock, even if the lock expires in between
	unlocked chan struct{}  // closed when Unlock clears held
}

// New returns a Mutex for key. Lock and TryLock give up after wait. The critical section should
// finish within 80% of expiry, which counts from a moment during Lock. A crashed holder blocks the
// key for the full expiry. An expiry above SessionTTL needs a cluster with a Witness or a DataDir,
// or Lock and TryLock fail with distlock.ErrInvalid.
func New(locker distlock.Locker, key string, expiry, wait time.Duration) *Mutex {
	return &Mutex{locker: locker, key: key, expiry: expiry, wait: wait}
}

// Lock blocks until it acquires the lock, the wait times out, or ctx is cancelled. The error
// matches distlock.ErrBusy if another goroutine or process was in the way.
func (m *Mutex) Lock(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, m.wait)
	defer cancel()
	for {
		// The explicit Wait overrides a shorter one in Config.Defaults.
		lock, err := m.locker.Lock(ctx, m.key, distlock.Detached(m.expiry), distlock.Wait(m.wait))
		if err != nil {
			return err
		}
		unlocked, err := m.claim(ctx, lock)
		if err == nil {
			return nil
		}
		select {
		case <-unlocked:
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", err, ctx.Err())
		}
	}
}

// TryLock is like Lock, but returns an error matching distlock.ErrBusy instead of waiting for the
// key. It still waits while the cluster is unavailable.
func (m *Mutex) TryLock(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, m.wait)
	defer cancel()
	lock, err := m.locker.TryLock(ctx, m.key, distlock.Detached(m.expiry), distlock.Wait(m.wait))
	if err != nil {
		return err
	}
	_, err = m.claim(ctx, lock)
	return err
}

// claim makes lock the one that Unlock releases. It fails if an earlier goroutine has lost its lock
// but hasn't called Unlock yet, because that call would release the new lock. In that case, claim
// frees the key for other processes and returns a channel that the late Unlock closes.
func (m *Mutex) claim(ctx context.Context, lock *distlock.Lock) (unlocked <-chan struct{}, err error) {
	m.mu.Lock()
	isFree := m.held == nil
	if isFree {
		m.held = lock
		m.unlocked = make(chan struct{})
	}
	unlocked = m.unlocked
	m.mu.Unlock()
	if isFree {
		return nil, nil
	}
	_ = lock.Unlock(ctx) // after an error, the release continues in the background
	return unlocked, fmt.Errorf("lock %q: %w: an earlier caller lost the lock and has not called Unlock", m.key, distlock.ErrBusy)
}

// Unlock releases the lock, even if ctx has been cancelled. An error matching distlock.ErrNotHeld
// means that the critical section may have overlapped with another; the key is still released once
// the cluster is reachable. After Leave or Close, the key stays locked until it expires.
func (m *Mutex) Unlock(ctx context.Context) error {
	m.mu.Lock()
	lock, unlocked := m.held, m.unlocked
	m.held = nil
	m.mu.Unlock()
	if lock == nil {
		return errors.New("unlock of an unlocked mutex")
	}
	close(unlocked)
	return lock.Unlock(context.WithoutCancel(ctx))
}
