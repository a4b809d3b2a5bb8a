// Package lockrecipes tests the code of README.md against tusd, goose and certmagic.
// tests/manual checks that the page shows the code of this file.
package lockrecipes

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/caddyserver/certmagic"
	tusd "github.com/tus/tusd/v2/pkg/handler"

	"github.com/godistlock/distlock"
)

const longest = 30 * 24 * time.Hour // the greatest Wait and TTL

type uploadLocker struct{ cluster *distlock.Cluster }

func (u uploadLocker) NewLock(id string) (tusd.Lock, error) {
	return &uploadLock{cluster: u.cluster, key: "tusd/" + id}, nil
}

type uploadLock struct {
	cluster *distlock.Cluster
	key     string
	lock    *distlock.Lock
}

func (u *uploadLock) Lock(ctx context.Context, requestUnlock func()) (err error) {
	u.lock, err = u.cluster.Lock(ctx, u.key, distlock.Cooldown(10*time.Second), distlock.Wait(longest), distlock.TTL(longest))
	if err != nil {
		slog.Default().Warn("cannot lock an upload", "error", err)
		return tusd.ErrLockTimeout // tusd would send the text of err to its client
	}
	held := u.lock.Context(context.WithoutCancel(ctx))
	go func() {
		u.awaitWaiter(held)
		if !errors.Is(context.Cause(held), distlock.ErrUnlocked) {
			requestUnlock()
		}
	}()
	return nil
}

// awaitWaiter returns when another request waits for the upload, or when the lock ends.
func (u *uploadLock) awaitWaiter(held context.Context) {
	for {
		select {
		case <-held.Done():
			return
		case <-time.After(time.Second):
		}
		if info, err := u.cluster.Inspect(held, u.key); err != nil || len(info.Waiters) > 0 {
			return
		}
	}
}

func (u *uploadLock) Unlock() error { return u.lock.Unlock(context.Background()) }

type migrationLocker struct {
	cluster *distlock.Cluster
	lock    *distlock.Lock
}

func (m *migrationLocker) Lock(ctx context.Context, _ *sql.DB) error {
	lock, err := m.cluster.Lock(ctx, "goose", distlock.Cooldown(5*time.Minute), distlock.Wait(longest), distlock.TTL(longest))
	if err == nil {
		m.lock = lock
	}
	return err
}

func (m *migrationLocker) Unlock(ctx context.Context, _ *sql.DB) error {
	return m.lock.Unlock(context.WithoutCancel(ctx))
}

type certStorage struct {
	certmagic.Storage // the interface, which hides the store's other methods for locks

	cluster *distlock.Cluster
	locks   sync.Map // *distlock.Lock by name
}

func (s *certStorage) Lock(ctx context.Context, name string) error {
	lock, err := s.cluster.Lock(ctx, "certmagic/"+name, distlock.Cooldown(time.Minute), distlock.Wait(longest), distlock.TTL(longest))
	if err != nil {
		return err
	}
	return s.keep(ctx, name, lock)
}

func (s *certStorage) TryLock(ctx context.Context, name string) (bool, error) {
	lock, err := s.cluster.TryLock(ctx, "certmagic/"+name, distlock.Cooldown(time.Minute), distlock.Wait(longest), distlock.TTL(longest))
	if err == nil {
		err = s.keep(ctx, name, lock)
	}
	if errors.Is(err, distlock.ErrBusy) {
		return false, nil
	}
	return err == nil, err
}

// keep stores lock for Unlock. It fails while an earlier caller still works under a lost lock,
// because that caller's Unlock would release the new one.
func (s *certStorage) keep(ctx context.Context, name string, lock *distlock.Lock) error {
	if _, busy := s.locks.LoadOrStore(name, lock); busy {
		return errors.Join(fmt.Errorf("%q: %w", name, distlock.ErrBusy), lock.Unlock(ctx))
	}
	return nil
}

func (s *certStorage) Unlock(ctx context.Context, name string) error {
	if lock, ok := s.locks.LoadAndDelete(name); ok {
		return lock.(*distlock.Lock).Unlock(ctx)
	}
	return distlock.ErrNotHeld
}
