package redisfence

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/godistlock/distlock"
)

const (
	reserved = "fence:{" // the prefix of all keys that this package creates
	slots    = 16384     // the number of hash slots in a Redis Cluster
)

// FenceKey returns the name of the hash that stores the fencing tokens for key's Redis Cluster
// slot. The hash lives in the same slot. Field ":"+key holds the key's token, and field "floor" the
// highest pruned token. The sorted set FenceKey(key)+":used" tracks last-use times. Entries
// prefixed with "call:" are receipts, which are used to deduplicate retries.
//
// Both names begin with "fence:{". Run, Set and Raise reject keys with that prefix.
func FenceKey(key string) string {
	return reserved + strconv.Itoa(slotTags()[slot(key)]) + "}:slot"
}

// withFenceKeys validates keys and returns a copy with two more keys appended for each guarded key:
// its token hash and its sorted set of last-use times.
func withFenceKeys(keys []string, guarded int) ([]string, error) {
	if guarded < 1 || guarded > len(keys) {
		return nil, fmt.Errorf("%w script: it guards %d of %d keys", distlock.ErrInvalid, guarded, len(keys))
	}
	for _, key := range keys {
		if strings.HasPrefix(key, reserved) {
			return nil, fmt.Errorf("%w key %q: the prefix %q is reserved", distlock.ErrInvalid, key, reserved)
		}
	}
	all := slices.Clone(keys)
	for _, key := range keys[:guarded] {
		if key == "" {
			return nil, fmt.Errorf("%w key: must not be empty", distlock.ErrInvalid)
		}
		fences := FenceKey(key)
		all = append(all, fences, fences+":used")
	}
	return all, nil
}

// slotTags returns, for each slot, the smallest positive number that hashes to it. These numbers
// are part of stored key names and must never change. We can't use the caller's hash tags instead,
// because a floor is kept forever and the number of hash tags is unbounded.
var slotTags = sync.OnceValue(func() []int {
	tags := make([]int, slots)
	for n, missing := 1, slots; missing > 0; n++ {
		if s := slot(strconv.Itoa(n)); tags[s] == 0 {
			tags[s] = n
			missing--
		}
	}
	return tags
})

// slot returns key's hash slot as defined by the Redis Cluster specification: the CRC-16/XMODEM of
// the hash tag, or of the whole key if it has no hash tag.
func slot(key string) uint16 {
	_, rest, _ := strings.Cut(key, "{")
	if end := strings.Index(rest, "}"); end > 0 {
		key = rest[:end]
	}
	var crc uint16
	for i := range len(key) {
		crc ^= uint16(key[i]) << 8
		for range 8 {
			crc = crc<<1 ^ (crc>>15)*0x1021
		}
	}
	return crc % slots
}
