// Package redisfence makes Redis (5 or later) and Valkey reject the late writes of a holder that
// has lost its lock. One Lua script checks the fence and writes, so no other write comes between:
//
//	fenced := redisfence.New(client) // a client of github.com/redis/go-redis/v9
//
//	err = cluster.Do(ctx, "sku-42", func(ctx context.Context, fence distlock.Fence) error {
//		return fenced.Set(ctx, "stock:sku-42", fence, 54) // may return distlock.ErrStaleFence
//	})
//
// Use [NewScript] and [Redis.Run] for other commands. Every write must go through this package, and
// so must every read on which a write depends. In a Redis Cluster, the keys of one script need a
// common hash tag, as they do without fences.
//
// # Expiry
//
// With [Retention], a fence expires when its key is not used for that long. Later calls for the
// same slot remove it. Each slot keeps its greatest removed fence as a floor, and a key without a
// fence rejects fences below that floor. Keys share floors, so use Retention only if all fences in
// a database come from one distlock cluster and from clients that you trust.
//
// # Limits
//
// Redis can lose fences in a failover, in a crash, and under an allkeys-* eviction policy. It then
// admits an old fence until a newer one arrives. The volatile-* policies are safe: fences have no
// TTL.
//
// # Resends
//
// go-redis resends a command that got no reply. Redis keeps a receipt of each call for 10 minutes,
// so the second copy changes nothing and returns the first result. If you call Run again after an
// error, that is a new call.
//
// # Legacy keys
//
// Release efbe60c stores each fence in a string: "fence:{"+key+"}", or key+":fence" if the key has
// a "}". Every call checks and raises that string if it exists, but never creates or deletes it.
//
// See docs/fencing/redis.md in the repository for details.
package redisfence
