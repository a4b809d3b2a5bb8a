package raftfsm

import "github.com/google/btree"

// The multi-key waiters in the queue of a key are its lane. They are apart from the single-key
// waiters, because other requests can overtake them.
//
// Each lane is a tree of its own, in the record of its key. A multi-key request waits at one
// unavailable key at a time (see queue.go), so under contention it moves between lanes many times
// before its grant. A move between two small trees compares a few numbers, where one tree for all
// keys would compare dozens of strings.
//
// A lane may be changed in place only if its lock is mutable, which means that no View shares it
// (see mutableLock). The lane stays while any multi-key waiter names the key, even if it is empty,
// because that waiter may move here at any time.

// A waiter is an item of a lane. An older request has a smaller ticket.
type waiter struct{ ticket, session, seq uint64 }

// laneMaker returns a function that makes empty lanes. compared is as in newTrees.
func laneMaker(compared func()) func() *btree.BTreeG[waiter] {
	byTicket := counted(compared, func(a, b waiter) bool { return a.ticket < b.ticket })
	free := btree.NewFreeListG[waiter](0) // by default, each tree would allocate a list
	return func() *btree.BTreeG[waiter] { return btree.NewWithFreeListG(treeDegree, byTicket, free) }
}

// addWaiter puts r into the queue of l, and reports whether its ticket was there before. l must be
// mutable.
func (s *state) addWaiter(l *lock, r *request) (twice bool) {
	if !r.isMultiKey() {
		_, twice = s.queue.ReplaceOrInsert(indexEntry{l.key, r.ticket, r.session, r.seq})
		return twice
	}
	if l.lane == nil {
		l.lane = s.newLane()
		s.laneKeys.ReplaceOrInsert(l.key)
	}
	_, twice = l.lane.ReplaceOrInsert(waiter{r.ticket, r.session, r.seq})
	return twice
}

// removeWaiter undoes addWaiter.
func (s *state) removeWaiter(l *lock, r *request) {
	if r.isMultiKey() {
		l.lane.Delete(waiter{ticket: r.ticket})
	} else {
		s.queue.Delete(indexEntry{key: l.key, at: r.ticket})
	}
}

// dropUnwantedLane frees the lane of l if no multi-key waiter names its key. l must be mutable.
func (s *state) dropUnwantedLane(l *lock) {
	if l.wanted == 0 && l.lane != nil {
		l.lane = nil
		s.laneKeys.Delete(l.key)
	}
}

// cloneLane returns a copy-on-write copy of the lane of l, which must never change again.
func (l *lock) cloneLane() *btree.BTreeG[waiter] {
	if l.lane == nil {
		return nil
	}
	header := *l.lane // Clone writes to its receiver, which a View may be reading
	return header.Clone()
}

// firstInLane returns the oldest multi-key waiter of l.
func (l *lock) firstInLane() (waiter, bool) {
	if l.lane == nil {
		return waiter{}, false
	}
	return l.lane.Min()
}

// eachInLane calls f for the multi-key waiters of l that are older than the ticket before, by age,
// until f returns false.
func (l *lock) eachInLane(before uint64, f func(waiter) bool) {
	if l.lane != nil {
		l.lane.Ascend(func(w waiter) bool { return w.ticket < before && f(w) })
	}
}

// ascendLanes calls f for all multi-key waiters, by key and age, until f returns false. It visits
// at most maxKeys keys, because many lanes may be empty.
func (s *state) ascendLanes(maxKeys int, f func(indexEntry) bool) {
	more := true
	s.laneKeys.Ascend(func(key string) bool {
		l, _ := s.locks.Get(&lock{key: key})
		l.eachInLane(youngest, func(w waiter) bool {
			more = f(w.indexEntry(key))
			return more
		})
		maxKeys--
		return more && maxKeys > 0
	})
}

func (w waiter) indexEntry(key string) indexEntry { return indexEntry{key, w.ticket, w.session, w.seq} }
