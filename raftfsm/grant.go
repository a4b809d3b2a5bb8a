package raftfsm

import "github.com/godistlock/distlock/internal/wire"

// This file grants keys to requests, and releases them again.

// A cause is the reason a grant was released.
type cause uint8

const (
	byUnlock cause = iota // the holder unlocked it; the only cause that skips the cooldown
	// byOthers means that another process released the grant using its handle, or that the holder
	// closed its session.
	byOthers
	byExpiry // the grant's time limit passed, or its session expired or was lost
	byForce  // the grant was force-unlocked (OpForce)
)

// nextFence marks r as granted and assigns it the next fencing token. r must be mutable.
//
// Invariant: every grant's token is higher than all tokens this cluster issued before it. All keys
// share one replicated counter, which only changes here, for stand-ins and adopters, in
// confirmFounder and in raiseFences, and never decreases. Callers fail the request rather than let
// the counter pass MaxFence. If a token were reused, a guard couldn't distinguish a stale holder
// from its successor.
func (m *machine) nextFence(r *request) {
	m.fence++
	m.grants++
	r.state = granted
	r.fence = m.fence
	r.since = m.wall
	r.ticket = 0
	m.indexIfPersistent(r)
}

// addHolder records that the grant or cooldown r holds l. l must be mutable.
func (m *machine) addHolder(l *lock, r *request) {
	if l.holders == 0 {
		m.resetGaveUp(l)
	}
	l.holders++
	l.mode = r.mode
	if r.mode == wire.Exclusive {
		l.session, l.seq = r.session, r.seq
	} else {
		l.used += r.weight
		m.holds.ReplaceOrInsert(indexEntry{l.key, r.rank(), r.session, r.seq})
	}
	if r.state == cooling {
		return
	}
	m.holders++
	if m.watched {
		m.eventAt(evGranted, l.key, r)
	}
}

// removeHolder removes r from the holders of l. l must be mutable.
func (m *machine) removeHolder(l *lock, r *request) {
	l.holders--
	if r.mode == wire.Exclusive {
		l.session, l.seq = 0, 0
	} else {
		l.used -= r.weight
		m.holds.Delete(indexEntry{key: l.key, at: r.rank()})
	}
}

// grant gives r all of its keys atomically. r must be mutable and not in any queue.
//
// Invariant: a key has either one exclusive holder, or only shared holders, or only semaphore
// holders. A semaphore grant never takes the units in use above its own request's limit. grant
// doesn't check any of this itself. checkRequest keeps locks and semaphores from sharing a key, and
// grant's callers check every key with blockedAt (see lock.fits) immediately beforehand. The other
// ways to create a grant are the fast path in acquire, which requires an idle key, and restore.
func (m *machine) grant(r *request) {
	m.nextFence(r)
	if r.parentSeq() != 0 {
		m.nested.ReplaceOrInsert(child{r.session, r.parentSeq(), r.seq})
	}
	if r.isMultiKey() {
		for _, key := range r.extras.keys {
			m.addHolder(m.lockFor(key, r.limit()), r)
		}
	} else {
		m.addHolder(m.lockFor(r.key, r.limit()), r)
	}
	m.emitState(r)
}

// drop releases grant r and increments the given statistics counter. The caller must already have
// removed r from m.requests. If r has a cooldown and wasn't unlocked normally, its keys stay
// blocked. Otherwise they are offered to their waiters before the current log entry finishes
// applying.
func (m *machine) drop(r *request, why cause, count *uint64) {
	if r.isCounted() {
		*count++
	}
	if r.revoked {
		m.res.Revoked = append(m.res.Revoked, r.fence)
	}
	if r.extras != nil {
		m.unlinkFromParent(r)
		m.reportDisarmed(r)
		if !r.extras.origin.IsZero() {
			m.moves.Delete(move{from: r.extras.origin})
		}
	}
	if m.watched {
		m.event(eventTypeFor(why), r)
	}
	if why != byUnlock && r.extras != nil && r.extras.cooldown > 0 {
		m.startCooldown(r)
		return
	}
	if !r.isMultiKey() {
		m.vacate(r.key, r)
		return
	}
	for _, key := range r.extras.keys {
		m.vacate(key, r)
	}
}

// unlinkFromParent removes r from the index of nested requests.
func (m *machine) unlinkFromParent(r *request) {
	if r.parentSeq() != 0 {
		m.nested.Delete(child{r.session, r.parentSeq(), r.seq})
	}
}

// vacate removes r from the holders of key, and deletes the lock if it becomes idle.
func (m *machine) vacate(key string, r *request) {
	if r.state == granted {
		m.holders--
	}
	l := m.lock(key)
	if l.holders == 1 && !l.isAwaited() {
		if r.mode != wire.Exclusive {
			m.holds.Delete(indexEntry{key: key, at: r.rank()})
		}
		m.deleteLock(l)
		return
	}
	l = m.mutableLock(l)
	m.removeHolder(l, r)
	m.resetGaveUpOnProgress(l, r)
	m.settleForces(l, r.fence)
	m.dirty = append(m.dirty, key)
}

// startCooldown converts grant r, which its holder lost, into a cooldown that keeps blocking the
// same keys.
func (m *machine) startCooldown(r *request) {
	x := newExtras(details{keys: r.extras.keys, limit: r.extras.limit, cooldown: r.extras.cooldown})
	x.timer = timer{expiresAt: m.elapsed + x.cooldown, armed: m.index}
	if r.isRenumbered() && m.format >= StandInVersion { // keeps its ID in the witness
		x.origin, x.nonce = r.origin(), wire.NoHandle
	}
	m.holders -= len(r.keys())
	if r.mode != wire.Exclusive {
		for _, key := range r.keys() {
			m.holds.Delete(indexEntry{key: key, at: r.rank()})
		}
	}
	c := *r
	c.state = cooling
	c.revoked = false
	c.code = wire.CodeOK
	n := m.reassign(&c, noSession, m.ticket(), x)
	m.reportArmed(n)
	for _, key := range n.keys() {
		l := m.mutableLock(m.lock(key))
		m.resetGaveUpOnProgress(l, r)
		m.settleForces(l, r.fence)
		m.dirty = append(m.dirty, key)
	}
}

// endCooldown removes the cooldown r, and offers its keys to their waiters.
func (m *machine) endCooldown(r *request) {
	m.takeRequest(r.session, r.seq)
	m.reportDisarmed(r)
	if r.isRenumbered() {
		m.moves.Delete(move{from: r.extras.origin})
	}
	for _, key := range r.keys() {
		m.vacate(key, r)
	}
}

// downgrade converts an exclusive grant to a shared one, keeping its fencing token.
func (m *machine) downgrade(ses *session, seq uint64) {
	r := m.request(ses.id, seq)
	if r == nil || r.state != granted || r.mode == wire.Units {
		m.emit(ses.id, wire.Outcome{Kind: wire.OutEnded, Seq: seq})
		return
	}
	if r.mode == wire.Exclusive {
		r = m.mutableRequest(r)
		for _, key := range r.keys() {
			l := m.mutableLock(m.lock(key))
			l.session, l.seq = 0, 0
			l.mode = wire.Shared
			m.holds.ReplaceOrInsert(indexEntry{key, r.rank(), r.session, r.seq})
			m.dirty = append(m.dirty, key)
		}
		r.mode = wire.Shared
		m.indexIfPersistent(r)
	}
	m.emit(ses.id, wire.Outcome{Kind: wire.OutUpdated, Seq: seq})
}

// reassign moves grant or cooldown r to a new session and sequence number, and replaces its
// optional fields (request.extras) with x. The keys stay held throughout. It returns the new
// request, which may be modified in place.
func (m *machine) reassign(r *request, session, seq uint64, x *extras) *request {
	m.takeRequest(r.session, r.seq)
	if r.extras != nil {
		m.unlinkFromParent(r)
	}
	c := *r
	c.gen = m.gen
	c.session, c.seq = session, seq
	c.extras = x
	m.putRequest(&c)
	for _, key := range c.keys() {
		if c.mode == wire.Exclusive {
			l := m.mutableLock(m.lock(key))
			l.session, l.seq = session, seq
		} else {
			m.holds.ReplaceOrInsert(indexEntry{key, c.rank(), session, seq})
		}
	}
	if !x.origin.IsZero() {
		m.moves.ReplaceOrInsert(move{x.origin, session, seq})
	}
	return &c
}

func eventTypeFor(why cause) EventType {
	switch why {
	case byExpiry:
		return evExpired
	case byForce:
		return evForced
	}
	return evReleased
}
