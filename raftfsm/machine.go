package raftfsm

import (
	"encoding/binary"
	"math"

	"github.com/godistlock/distlock/internal/wire"
)

// Snapshots and listings read the state while later entries are being applied, and copying every
// lock for them would stall the log. The state is therefore copy-on-write, and this file contains
// the accessors that enforce it. Always obtain an item through a method such as mutableLock before
// modifying it.

// A machine applies entries to its state. It is not safe for concurrent use.
type machine struct {
	state

	// gen is the copy-on-write generation, incremented whenever a View is taken. An item from an older
	// generation may be shared with a View, so it must be cloned before it is modified. An item from
	// the current generation is "mutable" and can be modified in place.
	gen uint64

	wall        int64    // the leader's wall clock in the current entry (Entry.Wall)
	res         *Result  // result of the current entry
	dirty       []string // possibly freed keys, whose waiters are served at the end of the entry
	served      int      // how much of the budget for serving waiters this log entry has used
	cleaned     int      // how much of the cleanup budget (maxCleanup) this log entry has used
	oneKey      [1]string
	extrasCache extrasCache
	text        []byte // scratch buffer for building outcome messages
	watched     bool   // true if Result.Events should be filled in; not replicated

	// Reusable search keys for tree lookups. They are fields because a local variable would escape to
	// the heap.
	probeSession session
	probeRequest request
	probeLock    lock

	// recent is a direct-mapped cache of trees.locks, since serving a multi-key waiter looks up the
	// same locks many times. To keep it coherent, only putLock and deleteLock modify that tree.
	recent [1 << recentBits]*lock
	// recentRequests is a direct-mapped cache of trees.requests. To keep it coherent, only putRequest
	// and takeRequest modify that tree.
	recentRequests [2 << recentBits]*request

	// orderlyCancel identifies the last waiter that received an OpForget. For a waiter, OpForget
	// signals that the cancellation to follow is deliberate, as in a shutdown, so the contention
	// statistics don't count the request as abandoned. The field isn't stored in snapshots.
	orderlyCancel wire.Origin
}

func newMachine() *machine { return &machine{state: newState()} }

// freeze returns a copy of the current state that is unaffected by later entries.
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

// anySession returns the session with this ID, whether it is live or terminated but not yet cleaned
// up. It returns nil if there is none.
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

// requestSlot returns a request's slot in m.recentRequests. Consecutive requests from one session
// never collide.
func (m *machine) requestSlot(session, seq uint64) **request {
	return &m.recentRequests[(session*fibonacci>>32+seq)%uint64(len(m.recentRequests))]
}

// putRequest inserts r, replacing any request with the same session and sequence number.
func (m *machine) putRequest(r *request) {
	old, replaced := m.requests.ReplaceOrInsert(r)
	if replaced {
		m.unaccount(old)
	}
	m.account(r)
	*m.requestSlot(r.session, r.seq) = r
}

// setExtras replaces r's optional fields with x, and updates the totals and the index that depend
// on them.
// r must be mutable and in m.requests.
func (m *machine) setExtras(r *request, x *extras) {
	m.unaccount(r)
	r.extras = x
	m.account(r)
}

// takeRequest removes a request from m.requests and returns it, or nil if it doesn't exist.
func (m *machine) takeRequest(session, seq uint64) *request {
	m.probeRequest.session, m.probeRequest.seq = session, seq
	r, found := m.requests.Delete(&m.probeRequest)
	if found {
		m.unaccount(r)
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

// putLock inserts l, replacing any lock with the same key.
func (m *machine) putLock(l *lock) {
	m.locks.ReplaceOrInsert(l)
	*m.recentSlot(l.key) = l
}

const (
	recentBits = 12
	fibonacci  = 0x9e3779b97f4a7c15 // 2^64 divided by the golden ratio
)

// recentSlot returns key's slot in m.recent, using Fibonacci hashing. A collision only costs a tree
// lookup.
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

// mutableSession returns a version of ses that can be modified in place. If a View may share ses,
// it stores a clone instead and returns the clone.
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

// mutableRequest returns a version of r that can be modified in place. If a View may share r, it
// stores a clone instead and returns the clone.
func (m *machine) mutableRequest(r *request) *request {
	if r.gen == m.gen {
		return r
	}
	c := *r
	c.gen = m.gen
	m.putRequest(&c)
	return &c
}

// mutableLock returns a version of l that can be modified in place. If a View may share l, it
// stores a clone instead and returns the clone.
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

// lockFor returns a mutable lock record for key, creating one if the key is idle.
func (m *machine) lockFor(key string, limit uint32) *lock {
	if l := m.lock(key); l != nil {
		return m.mutableLock(l)
	}
	l := &lock{gen: m.gen, key: key, limit: limit}
	m.putLock(l)
	return l
}

// at returns the request that p points to. Unlike state.at, it doesn't allocate.
func (m *machine) at(p indexEntry) *request { return m.request(p.session, p.seq) }

// member returns the name of the process that owns a session, or "" if there is none. Unlike
// state.member, it doesn't allocate.
func (m *machine) member(id uint64) string {
	if ses := m.anySession(id); ses != nil {
		return ses.owner.Name
	}
	return ""
}

// ticket returns the next value of a counter that orders requests by arrival.
func (m *machine) ticket() uint64 {
	m.lastTicket++
	return m.lastTicket
}

// firstHolder returns l's oldest grant, or nil if it has none. Cooldowns are ignored.
func (m *machine) firstHolder(l *lock) *request {
	if l.session != 0 {
		if h := m.request(l.session, l.seq); h.state != cooling {
			return h
		}
		return nil
	}
	if p, ok := next(m.holds, l.key, 0); ok && p.at < fenceEnd { // cooldowns sort at fenceEnd and up
		return m.at(p)
	}
	return nil
}

// countGaveUp records, for the contention statistics, that a request was cancelled while waiting
// for key.
func (m *machine) countGaveUp(key string) {
	m.gaveUp++
	l := m.mutableLock(m.lock(key))
	n := min(int(l.gaveUp)+1, math.MaxUint16)
	m.resetGaveUp(l)
	l.gaveUp = uint16(n)
	m.gaveUpKeys.ReplaceOrInsert(keyCount{l.key, n})
}

// resetGaveUpOnProgress resets l's count of cancelled waiters if releasing r brought the remaining
// waiters closer to a grant. That is the case if r was the oldest grant or l is a semaphore.
// Releasing a newer shared grant doesn't help, because the oldest one still blocks the waiters. l
// must be mutable.
func (m *machine) resetGaveUpOnProgress(l *lock, r *request) {
	if l.gaveUp == 0 {
		return
	}
	if oldest, ok := next(m.holds, l.key, 0); !ok || oldest.at > r.fence || r.mode == wire.Units {
		m.resetGaveUp(l)
	}
}

// resetGaveUp zeroes l's abandoned-request counter. l must come from mutableLock, so that no
// snapshot shares it.
func (m *machine) resetGaveUp(l *lock) {
	if l.gaveUp > 0 {
		m.gaveUpKeys.Delete(keyCount{l.key, int(l.gaveUp)})
		l.gaveUp = 0
	}
}

// deleteLock removes the record of a key that is no longer in use.
func (m *machine) deleteLock(l *lock) {
	if l.gaveUp > 0 {
		m.resetGaveUp(m.mutableLock(l))
	}
	m.locks.Delete(l)
	*m.recentSlot(l.key) = nil
}
