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
// While a slot migrates, calls take longer, and fail with TRYAGAIN unless all their keys are on one
// node. A key with a "}" but no hash tag costs two more round trips. A paused holder never blocks a
// newer one.
//
// The package stores fences under "fence:{*", and rejects your keys with that prefix. Never delete
// the keys that end in ":slot" or ":slot:used".
//
// # Expiry
//
// By default fences stay forever. With [Retention], a fence expires when its key is not used for
// that long. Fences are grouped by the 16,384 slots of Redis Cluster, also on a single server. Each
// admitted call removes up to 8 expired fences from its slot. Each slot keeps its greatest removed
// fence as a floor, and a key without a fence rejects fences below that floor. Keys share floors,
// so use Retention only if all fences in a database come from one distlock cluster and from clients
// that you trust.
//
// # Limits
//
// Redis can lose fences in a failover, in a crash, and under an allkeys-* eviction policy. It then
// admits an old fence until a newer one arrives. A single server with "appendonly yes" and
// "appendfsync always" avoids the first two. The volatile-* policies are safe: fences have no TTL.
//
// # Resends
//
// go-redis resends a command that got no reply, and its cluster client does so even with MaxRetries
// -1. So Run and Set leave a receipt in Redis. The second copy changes nothing and returns the
// first result or failure, also if a newer holder has written since.
//
//   - A receipt lasts at least 10 minutes. A copy that arrives later can run again.
//   - A new call of Run after an error is not a copy. Read first to learn whether the script ran.
//   - A slot holds one receipt for each process, or as many as the process ran calls for that slot
//     at once. Each call removes up to 8 expired receipts from its slot.
//   - Machines that are cloned from one memory snapshot start with the same receipts. Calls of a
//     clone can fail with an unknown outcome; its next calls use new receipts.
//
// # ACLs
//
// Allow reading and writing your keys, "fence:{*", and key+":fence" for each guarded key that has a
// "}". The package uses EVAL, EVALSHA, TIME, GET, SET, TYPE, PTTL, HGET, HMGET, HSET, HDEL, ZADD,
// ZRANGEBYSCORE and ZREM. Without HDEL, ZRANGEBYSCORE and ZREM, expired receipts stay.
//
// Calls also work without access to legacy keys. Each then takes one more round trip, and one for
// each guarded key, and ACL LOG names the refused key. A legacy key that the user may only read is
// still checked, except while its slot migrates. If the user may see that it exists but may not
// read it, the call fails and names the key.
//
// # Legacy keys
//
// A legacy key is a string that holds one fence: "fence:{"+key+"}", or key+":fence" if the key has
// a "}". Every call checks and raises that string if it exists, but never creates or deletes it. If
// your server has such keys, see
// https://github.com/godistlock/distlock/blob/main/cmd/distlock-convert/README.md#redis-fences.
//
// A key of your own with such a name is ignored if it is not a plain number from 1 to 2^53-1, if it
// has a fence of its own, or if the call names it among its keys. A number is never overwritten if
// it has a TTL, or if it is below 10^14 and the fence is not. Any other number looks like a fence,
// so rename that key.
package redisfence
