package jobs

import (
	"strconv"
	"strings"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// IsOwnRequest reports whether a lock request was made on behalf of a job. Requests don't identify
// their origin, so we infer it from the key and the job's record. The operation must be an
// OpAcquire or OpRequest.
func IsOwnRequest(v *raftfsm.View, o *wire.Op) bool {
	if o.Kind == wire.OpAcquire {
		return isOwnKey(v, o.Key)
	}
	if len(o.Options.Keys) > 1 {
		return false
	}
	key := o.Options.Keys[0]
	return countsShards(key, o.Options.Limit) || isOwnKey(v, key)
}

// StoresState reports whether a job uses l to store state, rather than to exclude anybody. Such
// locks aren't restored in a new cluster, because jobs recover their state themselves.
func StoresState(v *raftfsm.View, l wire.Restored) bool {
	if len(l.Keys) > 1 {
		return false
	}
	key := l.Keys[0]
	return strings.HasPrefix(key, Prefix) || countsShards(key, l.Limit) || isMarkerKey(v, key)
}

func isOwnKey(v *raftfsm.View, key string) bool {
	if strings.HasPrefix(key, Prefix) || hasRecord(v, key) || shardsOf(v, key) > 0 {
		return true
	}
	return isMarkerKey(v, key) || isShardKey(v, key) || strings.HasSuffix(key, wire.GocronSuffix)
}

func isMarkerKey(v *raftfsm.View, key string) bool {
	at := strings.LastIndexByte(key, '@')
	if at < 0 {
		return false
	}
	_, isMarker := markedTick(key[:at], key)
	return isMarker && hasRecord(v, key[:at])
}

func isShardKey(v *raftfsm.View, key string) bool {
	slash := strings.LastIndexByte(key, '/')
	if slash < 0 {
		return false
	}
	shard, err := strconv.ParseUint(key[slash+1:], 10, 32)
	return err == nil && shard < uint64(shardsOf(v, key[:slash]))
}

func hasRecord(v *raftfsm.View, job string) (found bool) {
	id, _ := idOf(job)
	v.EachHolder(Prefix+id+"/", true, func(raftfsm.GrantInfo) bool {
		found = true
		return false
	})
	return found
}

// shardsOf returns the shard count that job is running with, or 0 if it isn't a running sharded
// job.
func shardsOf(v *raftfsm.View, job string) (shards uint32) {
	v.EachLock(job+wire.ShardCountSuffix, false, 1, func(l raftfsm.LockInfo) bool {
		if countsShards(l.Key, l.Limit) {
			shards = l.Limit / wire.ShardCountUnits
		}
		return false
	})
	return shards
}

func countsShards(key string, limit uint32) bool {
	return limit > 0 && !wire.IsFlexibleLimit(key, limit)
}
