package raftfsm

import (
	"encoding/binary"
	"math"

	"github.com/godistlock/distlock/internal/wire"
)

// Snapshots and listings read the state while further entries are applied, and copying all locks
// for them would stall the log. So the state is copy-on-write. This file has the accessors that
// keep it so: get an item through a method such as mutableLock before you change it.

// A machine applies entries to its state. It is not safe for concurrent use.
type machine struct {
	state

	// gen is the generation for copy-on-write. Taking a View increments it. An item of an older
	// generation may be part of a View, so the machine replaces it with a clone before a change. An
	// item of the current generation is mutable: it can be changed in place.
	gen uint64

	wall        int64    // Wall of the current entry
	res         *Result  // result of the current entry
	dirty       []string // keys that may have become free; served at the end of the entry
	served      int      // keys of the requests that this entry has taken out of queues
	cleaned     int      // work of this entry that counts towards maxCleanup
	oneKey      [1]string
	extrasCache extrasCache
	text        []byte // reusable buffer for the text of an outcome
	watched     bool   // results include events; not part of the state

	// The probes are search keys for the trees. They are fields because a local variable would escape
	// to the heap.
	probeSession session
	probeRequest request
	probeLock    lock

	// recent caches items of trees.locks by a hash of their keys, because a waiter for several keys
	// needs each lock many times. Only putLock and deleteLock change that tree.
	recent [1 << recentBits]*lock
	// recentRequests does the same for trees.requests, which only putRequest and takeRequest change.
	recentRequests [2 << recentBits]*request

	orderlyCancel wire.Origin // volatile: the last waiter that got an OpForget; see contended.go
}

func newMachine() *machine { return &machine{state: newState()} }

// freeze returns a copy of the current state that later entries do not change.
func (m *machine) freeze() state {
	m.gen++
	frozen := m.state
	frozen.trees = m.trees.clone()
	return frozen
}

func (m *machine) session(id uint64) *session {
	m.probeSession.id = id
	ses, _ := m.sessions.Get(&m.probeSession)
	return ses
}

// anySession returns a live or ended session, or nil.
func (m *machine) anySession(id uint64) *session {
	if ses := m.session(id); ses != nil {
		return ses
	}
	ses, _ := m.ended.Get(&m.probeSession)
	return ses
}

func (m *machine) request(session, seq uint64) *request {
	slot := m.requestSlot(session, seq)
	if r := *slot; r != nil && r.session == session && r.seq == seq {
		return r
	}
	m.probeRequest.session, m.probeRequest.seq = session, seq
	r, _ := m.requests.Get(&m.probeRequest)
	if r != nil {
		*slot = r
	}
	return r
}

// requestSlot returns the slot of a request in m.recentRequests. Consecutive requests of one
// session never collide.
func (m *machine) requestSlot(session, seq uint64) **request {
	return &m.recentRequests[(session*fibonacci>>32+seq)%uint64(len(m.recentRequests))]
}

// putRequest adds r, or replaces the request with its session and sequence number.
func (m *machine) putRequest(r *request) {
	old, replaced := m.requests.ReplaceOrInsert(r)
	if replaced {
		m.tally.remove(old)
	}
	m.tally.add(r)
	*m.requestSlot(r.session, r.seq) = r
}

// setExtras replaces the extras of r, which is mutable and in the tree of requests.
func (m *machine) setExtras(r *request, x *extras) {
	m.tally.remove(r)
	r.extras = x
	m.tally.add(r)
}

// takeRequest removes a request from the tree of requests and returns it, or nil.
func (m *machine) takeRequest(session, seq uint64) *request {
	m.probeRequest.session, m.probeRequest.seq = session, seq
	r, found := m.requests.Delete(&m.probeRequest)
	if found {
		m.tally.remove(r)
	}
	*m.requestSlot(session, seq) = nil
	return r
}

func (m *machine) lock(key string) *lock {
	slot := m.recentSlot(key)
	if l := *slot; l != nil && l.key == key {
		return l
	}
	m.probeLock.key = key
	l, _ := m.locks.Get(&m.probeLock)
	m.probeLock.key = ""
	if l != nil {
		*slot = l
	}
	return l
}

// putLock adds l, or replaces the lock of its key.
func (m *machine) putLock(l *lock) {
	m.locks.ReplaceOrInsert(l)
	*m.recentSlot(l.key) = l
}

const (
	recentBits = 12
	fibonacci  = 0x9e3779b97f4a7c15 // 2^64 divided by the golden ratio
)

// recentSlot returns the slot of key in m.recent, by Fibonacci hashing. A collision only costs a
// search of the tree.
func (m *machine) recentSlot(key string) **lock {
	var h uint64
	for ; len(key) >= 8; key = key[8:] {
		h = (h ^ h>>32 ^ binary.LittleEndian.Uint64([]byte(key[:8]))) * fibonacci
	}
	for i := range len(key) {
		h = h*31 + uint64(key[i])
	}
	return &m.recent[h*fibonacci>>(64-recentBits)]
}

// mutableSession returns ses if it is mutable. Otherwise it replaces ses with a clone and returns
// the clone.
func (m *machine) mutableSession(ses *session) *session {
	if ses.gen == m.gen {
		return ses
	}
	c := *ses
	c.gen = m.gen
	m.sessions.ReplaceOrInsert(&c)
	m.names.ReplaceOrInsert(&c)
	return &c
}

// mutableRequest is like mutableSession, for a request.
func (m *machine) mutableRequest(r *request) *request {
	if r.gen == m.gen {
		return r
	}
	c := *r
	c.gen = m.gen
	m.putRequest(&c)
	return &c
}

// mutableLock is like mutableSession, for a lock.
func (m *machine) mutableLock(l *lock) *lock {
	if l.gen == m.gen {
		return l
	}
	c := *l
	c.gen = m.gen
	c.lane = l.cloneLane()
	m.putLock(&c)
	return &c
}

// lockFor returns the mutable lock of key. It creates the lock if the key is idle.
func (m *machine) lockFor(key string, limit uint32) *lock {
	if l := m.lock(key); l != nil {
		return m.mutableLock(l)
	}
	l := &lock{gen: m.gen, key: key, limit: limit}
	m.putLock(l)
	return l
}

// at is like state.at, but does not allocate.
func (m *machine) at(p indexEntry) *request { return m.request(p.session, p.seq) }

// member is like state.member, but does not allocate.
func (m *machine) member(id uint64) string {
	if ses := m.anySession(id); ses != nil {
		return ses.owner.Name
	}
	return ""
}

// ticket returns a new ticket, greater than all earlier tickets.
func (m *machine) ticket() uint64 {
	m.lastTicket++
	return m.lastTicket
}

// firstHolder returns the oldest grant of l, or nil if l has none.
func (m *machine) firstHolder(l *lock) *request {
	if l.session != 0 {
		if h := m.request(l.session, l.seq); h.state != cooling {
			return h
		}
		return nil
	}
	if p, ok := next(m.holds, l.key, 0); ok && p.at < fenceEnd { // greater ranks are cooldowns
		return m.at(p)
	}
	return nil
}

// countGaveUp counts a request that gave up in the queue of key. See contended.go.
func (m *machine) countGaveUp(key string) {
	m.gaveUp++
	l := m.mutableLock(m.lock(key))
	n := min(int(l.gaveUp)+1, math.MaxUint16)
	m.resetGaveUp(l)
	l.gaveUp = uint16(n)
	m.gaveUpKeys.ReplaceOrInsert(keyCount{l.key, n})
}

// noteProgress resets the counter of l if the ended grant r was its oldest, or if l is a semaphore.
// The end of a younger shared grant is no progress, because the older one still blocks the waiters.
// l must be mutable.
func (m *machine) noteProgress(l *lock, r *request) {
	if l.gaveUp == 0 {
		return
	}
	if oldest, ok := next(m.holds, l.key, 0); !ok || oldest.at > r.fence || r.mode == wire.Units {
		m.resetGaveUp(l)
	}
}

// resetGaveUp sets the counter of l to zero. l must be mutable.
func (m *machine) resetGaveUp(l *lock) {
	if l.gaveUp > 0 {
		m.gaveUpKeys.Delete(keyCount{l.key, int(l.gaveUp)})
		l.gaveUp = 0
	}
}

// deleteLock removes the record of a key that becomes idle.
func (m *machine) deleteLock(l *lock) {
	if l.gaveUp > 0 {
		m.resetGaveUp(m.mutableLock(l))
	}
	m.locks.Delete(l)
	*m.recentSlot(l.key) = nil
}
