package raftfsm

import (
	"strconv"

	"github.com/godistlock/distlock/internal/wire"
)

// Each key has a queue of waiters, ordered by age. Single-key requests are served in that order.
//
// A multi-key request holds nothing while it waits. It is in only one queue, that of its first
// unavailable key. When this key becomes available, the request takes all its keys at once, or it
// moves to the queue of another unavailable key. After a move the request keeps its age, and the
// freed key goes to the next waiter. Younger requests overtake a multi-key request if they are
// compatible with the holders. If it blocked them, it would create new deadlocks, and avoiding
// those would need a search in each entry.
//
// A request that has moved or been overtaken movesToDue times is "due". It then has a privilege:
// its keys are reserved, and no younger request gets them. The exception is a request made under a
// lock that the due request waits for. The leader ends the privilege after a timeout (EndDue), and
// the count starts again. So a request waits for a free key only while an older request is due. The
// price is that a multi-key request can starve behind holders that outlast its privilege.
//
// Freed keys are served after all commands of an entry, or earlier if a new request names them. One
// entry grants or moves requests with at most maxServed keys in total. Beyond that budget, a key
// goes only to its next single-key request. If it has more waiters, it stays in the backlog for
// later entries. A key in the backlog is not free, because it has waiters. During the grace period,
// the backlog collects all keys that have waiters.

// enqueue makes r wait in the queue of key. r must be new, so that no View has its extras.
func (m *machine) enqueue(r *request, key string) {
	r.ticket = m.ticket()
	m.waiting++
	if r.under() != 0 {
		m.nested.ReplaceOrInsert(child{r.session, r.under(), r.seq})
	}
	if r.isMultiKey() {
		for i, k := range r.extras.keys {
			l := m.lockFor(k, r.limit())
			l.wanted++
			// Each move of r looks its keys up. Bytes that all waiters share stay in the processor's
			// cache, and are compared by their address.
			r.extras.keys[i] = l.key
		}
	}
	m.joinQueue(r, key)
	if !m.granting() {
		m.backlog.ReplaceOrInsert(key)
	}
	m.event(evQueued, r)
	m.emit(r.session, m.queued(r, ""))
}

// joinQueue puts r into the queue of key. r must be mutable.
func (m *machine) joinQueue(r *request, key string) {
	l := m.lockFor(key, r.limit())
	l.waiters++
	r.key = l.key // the waiters share its bytes, which makes comparisons cheap
	m.addWaiter(l, r)
}

// leaveQueue takes r out of the queue of l, which is the lock of r.key.
func (m *machine) leaveQueue(l *lock, r *request) {
	l = m.mutableLock(l)
	m.removeWaiter(l, r)
	l.waiters--
	if l.waiters == 0 {
		m.backlog.Delete(r.key)
	}
}

// stopWaiting removes r from the counts of waiters and ends its privilege. r must have left its
// queue. stopWaiting does not delete idle locks.
func (m *machine) stopWaiting(r *request) {
	m.waiting--
	if !r.isMultiKey() {
		return
	}
	m.endPrivilege(r)
	for _, key := range r.extras.keys {
		l := m.mutableLock(m.lock(key))
		l.wanted--
		m.dropUnwantedLane(l)
	}
}

// cancel ends the wait of r without a grant.
func (m *machine) cancel(r *request) {
	m.leaveQueue(m.lock(r.key), r)
	m.stopWaiting(r)
	m.unlinkFromParent(r)
	for _, key := range r.keysTo(&m.oneKey) {
		if l := m.lock(key); l != nil && l.idle() {
			m.deleteLock(l)
		}
	}
	m.dirty = append(m.dirty, r.key)
}

// serveAll serves the backlog, and then the keys that this entry has freed. It runs when all
// commands of the entry are applied: then a request for several keys is more likely to find all of
// them free.
func (m *machine) serveAll() {
	// The number of keys has a bound of its own, because a key may serve no request.
	for keys := 0; keys < maxServed && m.canServeBacklog(); keys++ {
		m.backlogCursor = m.nextInBacklog()
		m.backlog.Delete(m.backlogCursor)
		m.serve(m.backlogCursor, min(maxServed, m.served+maxShare))
	}
	for i := 0; i < len(m.dirty); i++ {
		m.serve(m.dirty[i], maxServed)
	}
	m.dirty = m.dirty[:0]
}

// canServeBacklog reports whether the backlog has a key that this entry may still serve.
func (m *machine) canServeBacklog() bool {
	return m.backlog.Len() > 0 && m.granting() && m.served < maxServed
}

// nextInBacklog returns the key after backlogCursor. This round-robin order reaches every key, even
// if other keys keep returning to the backlog.
func (m *machine) nextInBacklog() (next string) {
	next, _ = m.backlog.Min()
	m.backlog.AscendGreaterOrEqual(m.backlogCursor+"\x00", func(key string) bool {
		next = key
		return false
	})
	return next
}

// serveBefore serves the waiters of keys before a new request is applied, so that the new request
// cannot take a key that this entry has freed for them. It leaves half of maxServed for the
// backlog.
func (m *machine) serveBefore(keys []string) {
	if len(m.dirty) == 0 && m.backlog.Len() == 0 {
		return
	}
	for _, key := range keys {
		if l := m.lock(key); l != nil && (l.waiters > 0 || l.idle()) {
			m.serve(key, maxServed/2)
		}
	}
}

// serve grants key to its waiters in order, until no waiter can have it or m.served reaches budget.
// In the second case it still serves one single-key request, which is cheap, and puts the key into
// the backlog. So requests for many keys do not delay other requests.
func (m *machine) serve(key string, budget int) {
	for m.granting() {
		l := m.lock(key)
		if l == nil || l.waiters == 0 {
			break
		}
		r := m.nextInLine(l)
		if r == nil {
			return
		}
		if m.served < budget {
			m.serveNext(l, r)
			continue
		}
		m.backlog.ReplaceOrInsert(key)
		if r.isMultiKey() {
			r = m.nextSingle(l)
		}
		if r != nil && !m.hasEnded(r) {
			m.serveNext(l, r)
		}
		return
	}
	if l := m.lock(key); l != nil && l.idle() {
		m.deleteLock(l)
	}
}

// serveNext takes r out of the queue of l, and then grants or moves it. l must be available to r.
func (m *machine) serveNext(l *lock, r *request) {
	m.served += len(r.keysTo(&m.oneKey))
	if m.hasEnded(r) {
		m.takeRequest(r.session, r.seq)
		m.event(evCancelled, r)
		m.cancel(r)
		return
	}
	r = m.mutableRequest(r)
	m.leaveQueue(l, r)
	if at := m.blockedAt(r); at != "" {
		m.moveToQueue(r, at)
		return
	}
	m.stopWaiting(r)
	m.grantOrFail(r)
}

// hasEnded reports whether r belongs to an ended session and has not been removed yet.
func (m *machine) hasEnded(r *request) bool { return m.ended.Len() > 0 && m.session(r.session) == nil }

// nextInLine returns the waiter that gets l now, or nil. A single-key request is never overtaken.
func (m *machine) nextInLine(l *lock) (found *request) {
	if l.session != 0 { // held exclusively
		return nil
	}
	single, ok := next(m.queue, l.key, 0)
	if !ok {
		single.at = youngest
	}
	passed := 0
	l.eachInLane(single.at, func(w waiter) bool {
		found = m.ifFree(l, m.request(w.session, w.seq))
		passed++
		return found == nil && passed < maxOvertaken
	})
	if found == nil && ok {
		found = m.ifFree(l, m.at(single))
	}
	return found
}

// nextSingle returns the first single-key waiter of l if it can have l now, and nil otherwise.
func (m *machine) nextSingle(l *lock) *request {
	p, ok := next(m.queue, l.key, 0)
	if !ok {
		return nil
	}
	return m.ifFree(l, m.at(p))
}

// ifFree returns the waiter r if it can have l now, and nil otherwise.
func (m *machine) ifFree(l *lock, r *request) *request {
	if l.fits(r) && !m.isReserved(l.key, r) {
		return r
	}
	return nil
}

// grantOrFail grants r, or fails it if no fence is left. r has stopped waiting, and all its keys
// are available.
func (m *machine) grantOrFail(r *request) {
	if r.isMultiKey() {
		r.key = r.extras.keys[0]
	}
	if m.fence+1 >= fenceEnd {
		m.event(evCancelled, r)
		m.unlinkFromParent(r)
		m.dirty = append(m.dirty, r.keys()...)
		m.fail(r, wire.CodeLimit, fencesUsedUp)
		return
	}
	m.countOvertakes(r)
	m.grant(r)
}

// moveToQueue puts r, which has left its queue, into the queue of key.
func (m *machine) moveToQueue(r *request, key string) {
	m.joinQueue(r, key)
	m.countMove(r)
}

// countMove records that r has moved or was overtaken. r must be mutable. The count does not change
// while r is due, because the leader uses it to identify the privilege that it is timing.
func (m *machine) countMove(r *request) {
	if m.isDue(r) {
		return
	}
	r.fence++
	if r.fence%m.movesToDue == 0 {
		for _, k := range r.extras.keys {
			m.due.ReplaceOrInsert(indexEntry{k, r.ticket, r.session, r.seq})
			m.dirty = append(m.dirty, k) // r may replace another due request that had reserved k
		}
	}
}

// countOvertakes is called before r is granted. At each key, it counts a move for the oldest
// multi-key waiter if r overtakes that waiter.
func (m *machine) countOvertakes(r *request) {
	if m.laneKeys.Len() == 0 {
		return
	}
	for _, key := range r.keysTo(&m.oneKey) {
		l := m.lock(key)
		if l == nil {
			continue
		}
		if w, ok := l.firstInLane(); ok && w.ticket < r.age() {
			m.countMove(m.mutableRequest(m.request(w.session, w.seq)))
		}
	}
}

// age orders requests: an older request has a smaller value. A request that has not begun to wait
// is the youngest.
func (r *request) age() uint64 {
	if r.ticket == 0 {
		return youngest
	}
	return r.ticket
}

const youngest = ^uint64(0)

// isDue reports whether r has the privilege of a due request.
func (s *state) isDue(r *request) bool {
	return r.isMultiKey() && s.due.Len() > 0 && s.due.Has(indexEntry{key: r.extras.keys[0], at: r.ticket})
}

// dueRequests returns each due request once.
func (s *state) dueRequests() (all []*request) {
	s.due.Ascend(func(p indexEntry) bool {
		if r := s.at(p); r.extras.keys[0] == p.key {
			all = append(all, r)
		}
		return true
	})
	return all
}

// endPrivilege ends the privilege of the waiter r, if r is due.
func (m *machine) endPrivilege(r *request) {
	if !m.isDue(r) {
		return
	}
	for _, key := range r.extras.keys {
		m.due.Delete(indexEntry{key: key, at: r.ticket})
		m.dirty = append(m.dirty, key)
	}
}

// endDue ends a privilege that has timed out on the leader.
func (m *machine) endDue(c EndDue) Reply {
	r := m.request(c.Session, c.Seq)
	if !isWaiting(r) || r.fence != c.Moves || !m.isDue(r) {
		return Reply{Code: wire.CodeStale}
	}
	m.endPrivilege(r)
	return Reply{}
}

// blockedAt returns the first key that is unavailable to r, or "" if all are available.
func (m *machine) blockedAt(r *request) string {
	for _, key := range r.keysTo(&m.oneKey) {
		if l := m.lock(key); l != nil && !m.isFree(l, r) {
			return key
		}
	}
	return ""
}

// isFree reports whether r, which is not in the queue of l, can have l.
func (m *machine) isFree(l *lock, r *request) bool {
	if !l.fits(r) || m.isReserved(l.key, r) {
		return false
	}
	if l.waiters == 0 {
		return true
	}
	if p, ok := next(m.queue, l.key, 0); ok && p.at < r.age() {
		return false
	}
	if l.waiters < maxOvertaken || !r.isMultiKey() {
		return true
	}
	older := 0
	l.eachInLane(r.age(), func(waiter) bool {
		older++
		return older < maxOvertaken
	})
	return older < maxOvertaken
}

// isReserved reports whether a due request that is older than r has reserved key against r.
func (s *state) isReserved(key string, r *request) bool {
	if s.due.Len() == 0 {
		return false
	}
	p, ok := next(s.due, key, 0)
	return ok && p.at < r.age() && !s.parentBlocks(r, s.at(p))
}

// parentBlocks reports whether r was made under a lock that holds one of the keys of due.
func (s *state) parentBlocks(r, due *request) (found bool) {
	s.eachParent(r, func(g *request) bool {
		found = shareKey(g.keys(), due.extras.keys)
		return !found
	})
	return found
}

// shareKey reports whether two ascending lists have a key in common.
func shareKey(a, b []string) bool {
	for len(a) > 0 && len(b) > 0 {
		switch {
		case a[0] == b[0]:
			return true
		case a[0] < b[0]:
			a = a[1:]
		default:
			b = b[1:]
		}
	}
	return false
}

// eachParent calls f for the grants under which r was made, the innermost first, until f returns
// false.
func (s *state) eachParent(r *request, f func(*request) bool) {
	for range maxNesting {
		if r.under() == 0 {
			return
		}
		r, _ = s.requests.Get(&request{session: r.session, seq: r.under()})
		if r == nil || r.state != granted || !f(r) {
			return
		}
	}
}

// selfDeadlockText returns an error text if a parent of r holds one of r's keys exclusively, and ""
// otherwise.
func (m *machine) selfDeadlockText(r *request) (text string) {
	m.eachParent(r, func(g *request) bool {
		for _, key := range r.keys() {
			if l := m.lock(key); l != nil && l.session == g.session && l.seq == g.seq {
				text = "its own context holds " + quoteShort(key) + " (fence " + strconv.FormatUint(g.fence, 10) + ")"
				return false
			}
		}
		return true
	})
	return text
}

// quoteShort returns key in quotes. It omits the middle of a long key.
func quoteShort(key string) string {
	const most = 100
	if len(key) > most {
		key = key[:most/2] + "…" + key[len(key)-most/2:]
	}
	return strconv.Quote(key)
}
