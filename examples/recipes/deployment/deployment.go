// Package deployment shows a short-lived command that acquires a lock and exits, and how other
// processes wait for that lock to be released.
package deployment

import (
	"context"
	"errors"
	"time"

	"github.com/godistlock/distlock"
)

// Lock joins the cluster, locks the key "deploy" for an hour, and leaves. To unlock it earlier,
// pass the handle to Cluster.Release in any process.
//
// config is your service's configuration with a different Bind address. The service needs a Witness
// or a DataDir, or Lock fails with distlock.ErrInvalid.
func Lock(ctx context.Context, config distlock.Config) (distlock.Handle, error) {
	config.NoVote = true // the quorum must not depend on a short-lived process
	cluster, err := distlock.JoinContext(ctx, config)
	if err != nil {
		return "", err
	}
	lock, err := cluster.Lock(ctx, "deploy", distlock.Detached(time.Hour), distlock.Wait(time.Minute))
	// An interrupted Lock may have a lock to give back, so Leave needs time even if ctx is done.
	leaveCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second)
	defer cancel()
	if err != nil {
		return "", errors.Join(err, cluster.Leave(leaveCtx))
	}
	return lock.Handle(), cluster.Leave(leaveCtx) // logs that the key stays locked, as intended
}

// Wait blocks until the key is free. It uses a shared lock, so all waiters proceed together. The
// key may have been locked again by the time Wait returns.
func Wait(ctx context.Context, cluster *distlock.Cluster) error {
	lock, err := cluster.Lock(ctx, "deploy", distlock.Shared(), distlock.Wait(24*time.Hour))
	if err != nil {
		return err
	}
	return lock.Unlock(ctx)
}
