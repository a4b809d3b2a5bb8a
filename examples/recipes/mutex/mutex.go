// Package mutex adapts distlock to a plain Lock/Unlock interface, for code that has no way to learn
// that it has lost its lock.
//
// Like a Redis lock, the key stays locked until it is unlocked or expires, even if the holder is
// paused, partitioned or shut down. The exception is an in-memory cluster that loses its state. See
// [the manual] for the trade-offs.
//
// [the manual]: https://github.com/godistlock/distlock/blob/main/docs/existing-service.md
package mutex

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock"
)

// Mutex is a distributed lock on one key. It is safe for concurrent use.
type Mutex struct {
	locker       distlock.Locker
	key          string
	expiry, wait time.Duration

	// turn admits one goroutine at a time from Lock to Unlock. Without it, a goroutine that overran
	// the expiry could unlock the next goroutine's lock.
	turn chan struct{}
	held atomic.Pointer[distlock.Lock]
}

// New returns a Mutex for key. Lock gives up after wait. The critical section should finish within
// 80% of expiry. A crashed holder blocks the key for the full expiry.
func New(locker distlock.Locker, key string, expiry, wait time.Duration) *Mutex {
	return &Mutex{locker: locker, key: key, expiry: expiry, wait: wait, turn: make(chan struct{}, 1)}
}

// Lock blocks until it acquires the lock, the wait times out, or ctx is cancelled.
func (m *Mutex) Lock(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, m.wait)
	defer cancel()
	select {
	case m.turn <- struct{}{}:
	case <-ctx.Done():
		return fmt.Errorf("lock %q: %w", m.key, ctx.Err())
	}
	// The explicit Wait overrides a shorter one in Config.Defaults.
	lock, err := m.locker.Lock(ctx, m.key, distlock.Detached(m.expiry), distlock.Wait(m.wait))
	if err != nil {
		<-m.turn
		return err
	}
	m.held.Store(lock)
	return nil
}

// Unlock releases the lock, even if ctx has been cancelled. An error matching distlock.ErrNotHeld
// means that this process cannot confirm it held the lock throughout; the key is still released
// once the cluster is reachable. After Leave or Close, the key stays locked until it expires.
func (m *Mutex) Unlock(ctx context.Context) error {
	lock := m.held.Swap(nil)
	if lock == nil {
		return errors.New("unlock of an unlocked mutex")
	}
	defer func() { <-m.turn }()
	return lock.Unlock(context.WithoutCancel(ctx))
}
