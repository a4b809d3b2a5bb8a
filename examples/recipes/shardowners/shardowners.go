// Package shardowners finds the process that runs each shard, for example to forward requests to
// it. It uses one watch per process, because a cluster allows only 1,024.
package shardowners

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/godistlock/distlock"
)

const shards = 64

// Run runs this process's share of the shards, and publishes its URL as the value of their locks.
func Run(ctx context.Context, cluster *distlock.Cluster, myURL string, consume func(ctx context.Context, shard int) error) error {
	return cluster.RunShards(ctx, "orders", shards, consume, distlock.Value([]byte(myURL)))
}

// Follow calls setOwners with the URL of each shard's owner, and again whenever that may have
// changed. A shard that has no owner is missing from the map. Any process may call Follow. It
// blocks until ctx is cancelled or the cluster stops, and its error then matches the cause.
//
// The map can be stale: a crashed owner stays listed for about 10 seconds, and no updates arrive
// while the cluster has no quorum. A process must therefore reject requests for shards that it
// isn't running.
func Follow(ctx context.Context, cluster *distlock.Cluster, setOwners func(map[int]string)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	events, err := cluster.Watch(ctx, "orders/") // before the first read, so that no change is missed
	if err != nil {
		return err
	}
	for {
		locks, err := cluster.Locks(ctx, "orders/")
		if err != nil {
			return err
		}
		setOwners(ownersOf(locks))
		awaitChange(events) // if the watch has stopped, the next read returns the reason
	}
}

func ownersOf(locks []distlock.LockInfo) map[int]string {
	owners := map[int]string{}
	for _, lock := range locks {
		shard, err := strconv.Atoi(strings.TrimPrefix(lock.Key, "orders/"))
		if err == nil && len(lock.Holders) > 0 { // RunShards also locks "orders/shards"
			owners[shard] = string(lock.Holders[0].Value)
		}
	}
	return owners
}

// awaitChange waits for any event, including EventMissed, and discards those of the next 100 ms.
// Many shards move together, and each read costs the cluster a commit. It returns immediately if
// events is closed.
func awaitChange(events <-chan distlock.Event) {
	_, open := <-events
	settled := time.After(100 * time.Millisecond)
	for open {
		select {
		case _, open = <-events:
		case <-settled:
			return
		}
	}
}
