// Package clientgo tests the recipes for client-go's leader election in README.md and
// docs/migrating.md. tests/manual checks that the pages show the code of this file.
//
// The module is not published. It is in the workspace of contrib because client-go takes minutes to
// compile, and here it shares that build with kubewitness.
package clientgo

import (
	"context"
	"log/slog"
	"time"

	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"

	"github.com/godistlock/distlock"
)

const longest = 30 * 24 * time.Hour // the greatest Wait and TTL

type record = resourcelock.LeaderElectionRecord

type electionLock struct {
	cluster       *distlock.Cluster
	key, identity string
	cooldown      time.Duration
	lock          *distlock.Lock
}

func (e *electionLock) Get(ctx context.Context) (*record, []byte, error) {
	holders, err := e.cluster.Holders(ctx, e.key)
	r := &record{LeaseDurationSeconds: 1}
	if len(holders) > 0 {
		r.HolderIdentity = string(holders[0].Value)
	}
	return r, []byte(time.Now().String()), err // new bytes tell client-go that the holder lives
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
	}
	return err
}

func (e *electionLock) Create(ctx context.Context, r record) error { return e.Update(ctx, r) }
func (e *electionLock) Identity() string                           { return e.identity }
func (e *electionLock) Describe() string                           { return e.key }
func (e *electionLock) RecordEvent(string)                         {}

func leadWithBoth(ctx context.Context, old leaderelection.LeaderElectionConfig, cluster *distlock.Cluster, job func(context.Context) error) {
	ctx, resign := context.WithCancel(ctx)
	defer resign()
	old.Callbacks.OnStartedLeading = func(leading context.Context) {
		defer resign() // a process that cannot run the job must not keep the Lease
		if err := cluster.RunSingleton(leading, "controller", job); err != nil {
			slog.Default().Error("cannot run the controller", "error", err)
		}
	}
	leaderelection.RunOrDie(ctx, old)
}
