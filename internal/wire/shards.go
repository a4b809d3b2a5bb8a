package wire

import "strings"

// Processes that divide work into shards all hold one semaphore, whose limit encodes the shard
// count. These constants must be the same in every release.
const (
	ShardCountSuffix = "/shards" // suffix of the semaphore's key
	// ShardCountUnits is multiplied by the shard count to give the semaphore's limit. It exceeds the
	// number of processes that can exist, so the semaphore never fills up.
	ShardCountUnits = 1 << 20
)

// IsFlexibleLimit reports whether a request with this limit may use key at the same time as
// requests with other limits. It is false for a plain lock (limit 0). It is also false for a
// semaphore whose limit encodes a shard count: rejecting a different limit is what keeps processes
// with different shard counts from running simultaneously. This rule is part of the log format.
func IsFlexibleLimit(key string, limit uint32) bool {
	countsShards := limit%ShardCountUnits == 0 && strings.HasSuffix(key, ShardCountSuffix)
	return limit > 0 && !countsShards
}
