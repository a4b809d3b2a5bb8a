//go:build linux

package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/kube/history"
)

const (
	callTimeout = 5 * time.Second // that of an order in the example
	sharedKeys  = 32
)

// awaitFirstGrant stands for the startup probe, which keeps requests from a pod that still joins.
func awaitFirstGrant(ctx context.Context, cluster *distlock.Cluster) {
	ctx, granted := context.WithCancel(ctx)
	defer granted()
	repeat(ctx, func() {
		if lock, err := cluster.Lock(ctx, freeKey()); err == nil {
			lock.Unlock(ctx)
			granted()
		}
	})
}

func freeKey() string { return fmt.Sprint("free/", rand.Uint64()) }

// useLocks returns when ctx has ended, and all calls have finished.
func useLocks(ctx context.Context, cluster *distlock.Cluster) {
	var callers sync.WaitGroup
	start := func(f func()) { callers.Go(func() { repeat(ctx, f) }) }
	start(func() { request(cluster, freeKey()) })               // are locks granted?
	start(func() { keep(ctx, cluster, "own/"+pod, time.Hour) }) // are locks lost?
	start(func() { keep(ctx, cluster, "hot", 3*step) })         // do holders overlap?
	for range options.Callers {
		start(func() { request(cluster, fmt.Sprint("shared/", rand.N(sharedKeys))) })
	}
	callers.Wait()
}

// request holds a key briefly, as an HTTP handler does. A stop does not cancel it.
func request(cluster *distlock.Cluster, key string) {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	began := time.Now()
	lock, err := cluster.Lock(ctx, key)
	if err != nil {
		report(history.Event{Kind: history.Failed, Key: key, Err: err.Error()})
		return
	}
	report(history.Event{Kind: history.Granted, Took: time.Since(began)})
	hold(ctx, lock, key, 5*time.Millisecond)
}

// keep waits for a key without a deadline, and holds it.
func keep(ctx context.Context, cluster *distlock.Cluster, key string, d time.Duration) {
	lock, err := cluster.Lock(ctx, key)
	if err == nil {
		hold(ctx, lock, key, d)
	} else if ctx.Err() == nil {
		report(history.Event{Kind: history.Failed, Key: key, Err: err.Error()})
	}
}

// hold releases a lock after d, or when ctx ends.
func hold(ctx context.Context, lock *distlock.Lock, key string, d time.Duration) {
	defer lock.Unlock(context.WithoutCancel(ctx))
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	for {
		now := time.Now() // before the check, so that the lock was held at this time
		if err := lock.Err(); err != nil {
			report(history.Event{Kind: history.Lost, Key: key, Err: err.Error()})
			return
		}
		report(history.Event{Kind: history.Held, At: now, Key: key, Fence: uint64(lock.Fence())})
		if ctx.Err() != nil {
			return
		}
		sleep(ctx, step)
	}
}

// runJob is the counterpart of client-go's election.
func runJob(ctx context.Context, cluster *distlock.Cluster) {
	err := cluster.RunSingleton(ctx, "job", func(tenure context.Context) error {
		fence, _ := distlock.FenceFrom(tenure)
		repeat(tenure, func() {
			reportUnlessEnded(tenure, history.Event{Kind: history.Worked, Key: "job", Fence: uint64(fence)})
		})
		return nil
	})
	if ctx.Err() == nil {
		report(history.Event{Kind: history.Failed, Key: "job", Err: fmt.Sprint(err)})
	}
}
