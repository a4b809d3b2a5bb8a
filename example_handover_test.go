package distlock_test

import (
	"context"
	"fmt"
	"time"

	"github.com/godistlock/distlock"
)

// A request handler reserves an export, and a worker adopts it. If the worker crashes, the key
// becomes free, so the worker must leave nothing half done. If your work can't do that, see the
// example for Cluster.Extend.
func ExampleCluster_Adopt() {
	ctx := context.Background()
	cluster, stop := joinOnDisk()
	defer stop()

	// The handler's lock is detached, so that it lasts while the task waits in your queue.
	reserved := must(cluster.TryLock(ctx, "export-7", distlock.Detached(time.Hour)))
	queue := make(chan distlock.Handle, 1)
	queue <- reserved.Handle()

	// The worker usually runs in another process.
	lock, err := cluster.Adopt(ctx, <-queue)
	if err != nil {
		panic(err) // don't export without the lock; acquire the key again first
	}
	export := func(ctx context.Context, fence distlock.Fence) {
		// Write to a temporary file until ctx is done, and publish it in one step, through a guard.
		fmt.Println("exporting under a new token:", fence > reserved.Fence())
	}
	export(lock.Context(ctx), lock.Fence())
	fmt.Println(lock.Unlock(ctx))
	// Output:
	// exporting under a new token: true
	// <nil>
}

// A request handler reserves an export, and a worker completes it through the handle. The lock
// stays detached, so after a crash nobody starts a second export until it expires. Your queue can
// meanwhile give the task to another worker, but must never give it to two at once.
func ExampleCluster_Extend() {
	ctx := context.Background()
	cluster, stop := joinOnDisk()
	defer stop()

	const expiry = time.Hour
	queue := make(chan distlock.Handle, 1)
	queue <- must(cluster.TryLock(ctx, "export-7", distlock.Detached(expiry))).Handle()

	// The worker usually runs in another process.
	handle := <-queue
	for _, table := range []string{"customers", "orders"} {
		// Renew before each step, which must then finish within 80% of the expiry.
		if err := cluster.Extend(ctx, handle, expiry); err != nil {
			panic(err) // stop, because the key may have another holder
		}
		fmt.Println("exporting", table)
	}
	fmt.Println(cluster.Release(ctx, handle))
	// Output:
	// exporting customers
	// exporting orders
	// <nil>
}
