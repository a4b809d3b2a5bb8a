package jobs

import (
	"net/url"
	"slices"
	"strings"

	"github.com/godistlock/distlock/raftfsm"
)

// This file keeps the bookkeeping of jobs out of the numbers that describe the use of locks.

// Counters returns the counters of v, without the keys and holders of records, and without the jobs
// that wait for their turn.
func Counters(v *raftfsm.View) raftfsm.Counters {
	c := v.Counters()
	waiting, _ := Waiting(v)
	keys, holders, _ := RecordLocks(v)
	c.Keys -= keys
	c.Holders -= holders
	c.Waiters -= waiting
	return c
}

// RecordLocks counts the keys and holders of all records and of HelperKeys, and the contended keys
// of the records.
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

// HelperKey is a key outside Prefix that only coordinates the processes of a job.
type HelperKey struct {
	stem    string // the key, without the tick of a marker
	holders int
}

// Hidden reports whether a listing of prefix leaves out the key. Only a prefix that names it shows
// it. The zero HelperKey is never hidden.
func (k HelperKey) Hidden(prefix string) bool { return !strings.HasPrefix(prefix, k.stem) }

// HelperKeys returns the markers of cron jobs, and the keys with which shards count their members.
func HelperKeys(v *raftfsm.View) map[string]HelperKey {
	helpers := map[string]HelperKey{}
	var e entry
	for prefix := range recordPrefixes(v, "") {
		var newest raftfsm.GrantInfo // it has the job's kind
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

// Waiting counts the requests in v with which jobs wait for their turn. ofSingletons has those
// among them that wait for a singleton's own key, by that key. All others wait under Prefix.
func Waiting(v *raftfsm.View) (all int, ofSingletons map[string]int) {
	if v.Counters().Waiters == 0 {
		return 0, nil
	}
	var singletons []string // the prefixes of the records that have candidates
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
	var sessions []uint64 // of the candidates of one job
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

// singletonKey returns the key of the job whose record has candidates and this prefix, or "".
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

// countWaiting counts the sessions that are among the first waiters of key. It changes sessions.
func countWaiting(v *raftfsm.View, key string, sessions []uint64) (n int) {
	v.EachLock(key, false, len(sessions)+1, func(l raftfsm.LockInfo) bool {
		for _, w := range l.Waiters {
			if slices.Contains(sessions, w.Session) {
				// A second request of that session is the application's.
				sessions = slices.DeleteFunc(sessions, func(id uint64) bool { return id == w.Session })
				n++
			}
		}
		return false
	})
	return n
}
