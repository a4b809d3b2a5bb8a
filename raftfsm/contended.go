package raftfsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/google/btree"
)

// This file finds the most contended keys, for diagnosis. The length of a queue is not enough,
// because callers with short timeouts leave it quickly.
//
// A request gives up if its session cancels it (OpFinish) while it waits. An OpForget directly
// before the OpFinish marks an orderly cancel, which does not count: a job stops, or the process
// leaves. The state counts these requests in total and for each key. The count of a key restarts
// when its oldest grant ends; that of a semaphore restarts when any grant ends. The counters are
// volatile: no snapshot has them, so they may differ between members, and no decision may read
// them.

// minNotable is the smallest count that sorts a key before those with longer queues.
const minNotable = 3

func (l *lock) notableGaveUp() uint16 {
	if l.gaveUp < minNotable {
		return 0
	}
	return l.gaveUp
}

// contendedListed is how many holders and waiters Contended lists for each key.
const contendedListed = 3

// GaveUp counts the requests that gave up since this member started or restored a snapshot.
func (v *View) GaveUp() uint64 { return v.s.gaveUp }

// MostRequests returns the highest number of active requests in any live session.
func (v *View) MostRequests() (most int) {
	v.s.sessions.Ascend(func(ses *session) bool {
		most = max(most, int(ses.requests))
		return true
	})
	return most
}

// Summary describes a key in use. Its LockInfo lists only the first few holders and waiters.
type Summary struct {
	LockInfo
	MoreHolders int // holders that are not listed; may include cooldowns
	AllWaiters  int // includes the listed waiters
	GaveUp      int // requests that gave up behind the oldest holder; at most 65,535
	// BlockedSince is the GrantInfo.Since of the oldest holder (the newest, for a semaphore), or 0 if
	// there is no holder.
	BlockedSince int64
}

func (v *View) summary(l *lock, listed int) Summary {
	s := Summary{LockInfo: v.lockInfo(l, listed), AllWaiters: int(l.waiters), GaveUp: int(l.gaveUp)}
	if len(s.Holders) == listed {
		s.MoreHolders = int(l.holders) - listed
	}
	if len(s.Holders) > 0 {
		s.BlockedSince = s.Holders[0].Since
		if l.mode == wire.Units {
			s.BlockedSince = v.youngestSince(l)
		}
	}
	return s
}

// youngestSince returns when the youngest holder of l got its grant.
func (v *View) youngestSince(l *lock) (since int64) {
	v.s.holds.DescendLessOrEqual(indexEntry{key: l.key, at: fenceEnd}, func(p indexEntry) bool {
		if p.key == l.key {
			since = v.s.at(p).since
		}
		return false
	})
	return since
}

// EachSummary calls f for each key that Locks would select, until f returns false. The listed
// argument, which must be positive, caps the length of each holder and waiter list.
func (v *View) EachSummary(prefix, after string, listed int, f func(Summary) bool) {
	v.eachLock(prefix, after, func(l *lock) bool { return f(v.summary(l, listed)) })
}

// Contended returns up to limit keys with waiting or abandoned requests, sorted by abandoned
// requests (fewer than 3 count as 0) and then by waiters. The look argument caps both the waiters
// and the keys scanned, and partial reports whether the scan was cut short. The cost is independent
// of the number of held keys.
func (v *View) Contended(limit, look int) (keys []Summary, partial bool) {
	// The candidates are the first keys by either count, because a lookup of every key would take too
	// long.
	var candidates []keyCount
	v.s.gaveUpKeys.Ascend(func(k keyCount) bool {
		candidates = append(candidates, k)
		return len(candidates) < limit
	})
	candidates = append(candidates, longestQueues(v.s.queue.Ascend, limit, look)...)
	lanes := func(f btree.ItemIteratorG[indexEntry]) { v.s.ascendLanes(look, f) }
	candidates = append(candidates, longestQueues(lanes, limit, look-v.s.queue.Len())...)
	locks := make([]*lock, len(candidates))
	for i, k := range candidates {
		locks[i], _ = v.s.locks.Get(&lock{key: k.key})
	}
	slices.SortFunc(locks, func(a, b *lock) int {
		return cmp.Or(cmp.Compare(b.notableGaveUp(), a.notableGaveUp()), cmp.Compare(b.waiters, a.waiters),
			cmp.Compare(b.gaveUp, a.gaveUp), strings.Compare(a.key, b.key))
	})
	locks = slices.Compact(locks)
	for _, l := range locks[:min(len(locks), limit)] {
		keys = append(keys, v.summary(l, contendedListed))
	}
	return keys, max(v.s.waiting, v.s.laneKeys.Len()) > look
}

// longestQueues returns the limit keys that occur most often in the first look entries of ascend.
func longestQueues(ascend func(btree.ItemIteratorG[indexEntry]), limit, look int) (top []keyCount) {
	var run keyCount
	shortest := 0 // a run must be longer to get into top
	endRun := func() {
		if run.n <= shortest {
			return
		}
		i, _ := slices.BinarySearchFunc(top, run, byCount)
		top = slices.Insert(top, i, run)
		if len(top) > limit {
			shortest = top[limit].n
			top = top[:limit]
		}
	}
	ascend(func(p indexEntry) bool {
		look--
		if look < 0 {
			return false
		}
		if p.key != run.key {
			endRun()
			run = keyCount{key: p.key}
		}
		run.n++
		return true
	})
	endRun()
	return top
}
