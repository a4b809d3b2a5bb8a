package wire

import "strings"

// The processes that run shards hold a semaphore whose limit encodes the number of shards. All
// releases use these values.
const (
	ShardCountSuffix = "/shards" // ends the key
	ShardCountUnits  = 1 << 20   // the units for each shard; more than there are processes
)

// IsFlexibleLimit reports whether a request with limit can share key with requests of other limits.
// A lock, whose limit is 0, cannot. Nor can a number of shards: the refusal keeps processes with
// different numbers from running at once. This rule is part of the log's format.
func IsFlexibleLimit(key string, limit uint32) bool {
	countsShards := limit%ShardCountUnits == 0 && strings.HasSuffix(key, ShardCountSuffix)
	return limit > 0 && !countsShards
}
