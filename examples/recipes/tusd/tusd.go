// Package tusd implements an upload locker for tusd that lets any process behind a load balancer
// serve any upload. tusd's own lockers work only within one process or one file system.
//
// When a connection stalls, the client resumes its upload with a new request while the old one
// still holds the lock. The holder therefore checks for waiters once a second, and asks tusd to
// interrupt its request if there are any. It does the same if the lock is lost, so the lock doesn't
// need to be Detached.
package tusd

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"path"
	"strings"
	"time"

	tusd "github.com/tus/tusd/v2/pkg/handler"

	"github.com/godistlock/distlock"
)

// cooldown keeps the key locked after a lost lock, while the store may still be writing. It matches
// the default of tusd's GracefulRequestCompletionTimeout. If it exceeds your SessionTTL, which has
// the same default, the cluster needs a Witness or a DataDir.
const cooldown = 10 * time.Second

// errRefused is the response if the cluster refuses a lock, rather than taking too long.
var errRefused = tusd.NewError("ERR_LOCK_REFUSED", "the server cannot lock the upload; see its log", http.StatusInternalServerError)

// longest is the maximum Wait and TTL. Passing it overrides any short values in Config.Defaults.
const longest = 30 * 24 * time.Hour

// Locker implements tusd's Locker. Install it with StoreComposer.UseLocker.
type Locker struct{ Cluster *distlock.Cluster }

// NewLock returns the lock for an upload, without acquiring it.
//
// id comes straight from the URL and tusd's file store treats it as a path, so "x/../7" and "7"
// must share a lock. If your store is case-insensitive, convert id to lower case as well.
func (l Locker) NewLock(id string) (tusd.Lock, error) {
	id = path.Clean(id)
	if strings.HasPrefix(id, "../") { // "../uploads/7" could be yet another name for "7"
		return nil, tusd.ErrNotFound
	}
	return &uploadLock{cluster: l.Cluster, key: "tusd/" + id}, nil
}

type uploadLock struct {
	cluster *distlock.Cluster
	key     string
	lock    *distlock.Lock
}

func (u *uploadLock) Lock(ctx context.Context, requestUnlock func()) (err error) {
	u.lock, err = u.cluster.Lock(ctx, u.key, distlock.Cooldown(cooldown), distlock.Wait(longest), distlock.TTL(longest))
	if err != nil { // don't return err, because tusd would expose its text to the client
		slog.Default().Warn("cannot lock an upload", "error", err)
		if errors.Is(err, distlock.ErrInvalid) || errors.Is(err, distlock.ErrLimit) {
			return errRefused
		}
		return tusd.ErrLockTimeout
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

// awaitWaiter blocks until another request is waiting for the upload or held is cancelled.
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
