package jobs

import (
	"net/url"
	"slices"
	"strings"

	"github.com/godistlock/distlock/raftfsm"
)

// Jobs use locks for their own bookkeeping. This file keeps those locks out of the usage
// statistics.

// Counters returns v's counters without the jobs' bookkeeping. It excludes the keys and holders
// that make up job records, and the requests of jobs that are waiting to run.
func Counters(v *raftfsm.View) raftfsm.Counters {
	c := v.Counters()
	waiting, _ := Waiting(v)
	keys, holders, _ := RecordLocks(v)
	c.Keys -= keys
	c.Holders -= holders
	c.Waiters -= waiting
	return c
}

// RecordLocks counts the keys and holders that jobs use for bookkeeping: those in job records, and
// those that HelperKeys returns. It also counts how many record keys are contended.
func RecordLocks(v *raftfsm.View) (keys, holders, contended int) {
	for _, helper := range HelperKeys(v) {
		keys++
		holders += helper.holders
	}
	v.EachKey(Prefix, "", func(k raftfsm.KeyCounts) bool {
		keys++
		holders += k.Holders
		if k.Waiters+k.GaveUp > 0 {
			contended++
		}
		return true
	})
	return keys, holders, contended
}

// HelperKey is a key outside Prefix that is only used to coordinate a job's processes.
type HelperKey struct {
	// stem is the shortest prefix that a listing must request for the key to be shown. For a cron
	// tick's marker ("job@time"), it is "job@". For other helper keys, it is the whole key.
	stem    string
	holders int
}

// Hidden reports whether a listing of the given prefix should omit k. Helper keys are only listed
// when asked for explicitly, by their full name or, for a cron tick's marker, by a prefix that
// starts with "job@". The zero HelperKey is never hidden.
func (k HelperKey) Hidden(prefix string) bool { return !strings.HasPrefix(prefix, k.stem) }

// HelperKeys returns the keys that record which cron ticks have started (markers), and the keys
// that sharded jobs use to track their members and shard count.
func HelperKeys(v *raftfsm.View) map[string]HelperKey {
	helpers := map[string]HelperKey{}
	var e entry
	for prefix := range recordPrefixes(v, "") {
		var newest raftfsm.GrantInfo // the record's newest entry, which determines the job's kind
		eachOfOutline(v, prefix, func(g raftfsm.GrantInfo) {
			if g.Fence > newest.Fence {
				newest = g
			}
		})
		job, isEntry := e.parse(newest)
		if !isEntry {
			continue
		}
		switch e.Kind {
		case Cron:
			v.EachHolder(job+"@", true, func(g raftfsm.GrantInfo) bool {
				if _, isMarker := markedTick(job, g.Key); isMarker {
					helpers[g.Key] = HelperKey{stem: job + "@", holders: helpers[g.Key].holders + 1}
				}
				return true
			})
		case Shards:
			for _, key := range []string{job, job + countSuffix} {
				if n := v.CountHolders(key); n > 0 {
					helpers[key] = HelperKey{stem: key, holders: n}
				}
			}
		}
	}
	return helpers
}

// Waiting counts the queued lock requests in v that belong to jobs waiting to run. The first result
// is the total. Most of these requests are for keys inside job records. The rest are for the keys
// that singletons run under, and the second result breaks those down by key.
func Waiting(v *raftfsm.View) (all int, ofSingletons map[string]int) {
	if v.Counters().Waiters == 0 {
		return 0, nil
	}
	var singletons []string // record prefixes of the singletons that processes are waiting to run
	last := ""
	v.EachKey(Prefix, "", func(k raftfsm.KeyCounts) bool {
		all += k.Waiters
		if prefix, part := splitKey(k.Key); strings.HasPrefix(part, candidatePart) && prefix != last {
			singletons = append(singletons, prefix)
			last = prefix
		}
		return true
	})
	ofSingletons = make(map[string]int, len(singletons))
	var sessions []uint64 // sessions of the processes waiting to run the current singleton
	for _, prefix := range singletons {
		sessions = sessions[:0]
		v.EachKey(prefix+candidatePart, "", func(k raftfsm.KeyCounts) bool {
			sessions = append(sessions, k.Session)
			return true
		})
		key := singletonKey(v, prefix)
		if n := countWaiting(v, key, sessions); n > 0 {
			ofSingletons[key] = n
			all += n
		}
	}
	return all, ofSingletons
}

// singletonKey returns the key of the singleton whose record has the given prefix, or "" if it
// can't be determined. If the prefix only contains a hash of the key, the key is read from a
// waiting process's candidate lock, so at least one process must be waiting to run the job.
func singletonKey(v *raftfsm.View, prefix string) (key string) {
	if id := prefix[len(Prefix) : len(prefix)-1]; !strings.HasPrefix(id, hashMark) {
		key, _ = url.PathUnescape(id)
		return key
	}
	v.EachHolder(prefix+candidatePart, true, func(g raftfsm.GrantInfo) bool {
		key, _ = new(entry).parse(g)
		return key == ""
	})
	return key
}

// countWaiting returns how many of the given sessions have a request near the front of key's queue.
// It modifies the sessions slice.
func countWaiting(v *raftfsm.View, key string, sessions []uint64) (n int) {
	v.EachLock(key, false, len(sessions)+1, func(l raftfsm.LockInfo) bool {
		for _, w := range l.Waiters {
			if slices.Contains(sessions, w.Session) {
				// Count each session once. A second request from the same session comes from the application
				// rather than from the job.
				sessions = slices.DeleteFunc(sessions, func(id uint64) bool { return id == w.Session })
				n++
			}
		}
		return false
	})
	return n
}
