package raftfsm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/godistlock/distlock/internal/wire"
)

// Revocation. To end or move a grant, another process first revokes it. The keys stay held until
// the holder confirms that Done is closed, or until the holder's session ends.

// byOrigin returns the grant that request o first got, or nil if the grant has ended.
func (m *machine) byOrigin(o wire.Origin) *request {
	r := m.request(o.Session, o.Seq)
	if r == nil || r.state != granted || r.origin() != o {
		at, ok := m.moves.Get(move{from: o})
		if !ok {
			return nil
		}
		r = m.request(at.session, at.seq)
	}
	return r
}

// byHandle returns the grant that h names, or nil if the grant has ended or h is not authentic.
func (m *machine) byHandle(h wire.Handle) *request {
	r := m.byOrigin(h.Origin)
	if r == nil || r.state != granted || r.fence != h.Fence {
		return nil
	}
	nonce := wire.UUID{}
	if r.extras != nil && !r.extras.origin.IsZero() {
		nonce = r.extras.nonce
	} else if ses := m.anySession(r.session); ses != nil {
		nonce = ses.owner.Nonce
	}
	if !h.Verify(nonce) {
		return nil
	}
	return r
}

const handleGone = "no grant has this handle (any more)"

// force revokes all grants of a key, or only the grant with the fence that o names.
func (m *machine) force(ses *session, o *wire.Op) {
	if !m.begin(ses, o) {
		return
	}
	l := m.lock(o.Key)
	switch {
	case ses.requests >= MaxRequests:
		m.reject(ses, o, wire.CodeLimit, tooManyInUse)
		return
	case l == nil || m.firstHolder(l) == nil:
		m.reject(ses, o, wire.CodeNotHeld, "nobody holds it")
		return
	case o.Options != nil:
		m.forceGrant(ses, o, l)
		return
	case l.forces >= maxForces:
		m.reject(ses, o, wire.CodeLimit, tooManyForces)
		return
	}
	// A detached grant causes no notice, because jobs force their own detached locks all the time.
	if g := m.firstHolder(l); !g.isDetached() {
		m.noteForced(ses, o.Key, g)
	}
	f := fenceRange{key: o.Key, from: m.forcedTo(o.Key) + 1, to: m.youngestGrant(l)}
	if old, ok := m.revoking.Get(f); ok {
		f.from = old.from
	}
	if f.from <= f.to {
		m.revoking.ReplaceOrInsert(f)
	}
	m.await(m.record(ses, o, o.Key, forcing), f.to)
	m.revokeForced()
}

// forceGrant revokes the grant of l with the fence that o names. It answers at once, without
// waiting for the holder.
func (m *machine) forceGrant(ses *session, o *wire.Op, l *lock) {
	var g *request
	m.eachHolderFrom(l, o.Options.Fence, func(h *request) bool {
		g = h
		return false
	})
	if g == nil || g.state != granted || g.fence != o.Options.Fence {
		m.reject(ses, o, wire.CodeHeld, "its grant has another fence")
		return
	}
	m.noteForced(ses, o.Key, g)
	m.revoke(g, wire.CodeForced)
	m.emitState(m.record(ses, o, o.Key, settled))
}

func (m *machine) noteForced(by *session, key string, g *request) {
	m.res.Notices = append(m.res.Notices, Notice{Kind: LockForced, Member: m.member(g.session), Key: key, By: by.owner.Name})
}

// revokeForced continues the pending revocations of OpForce, within the budget maxCleanup.
func (m *machine) revokeForced() {
	for m.cleaned < maxCleanup {
		f, ok := m.revoking.Min()
		if !ok {
			return
		}
		m.revokeSome(f)
	}
}

// revokeSome revokes some of the grants that f names.
func (m *machine) revokeSome(f fenceRange) {
	m.revoking.Delete(f)
	l := m.lock(f.key)
	if l == nil {
		return
	}
	var holders []*request
	m.eachHolderFrom(l, f.from, func(h *request) bool {
		if h.rank() > f.to {
			return false
		}
		if m.cleaned >= maxCleanup {
			m.revoking.ReplaceOrInsert(fenceRange{f.key, h.fence, f.to})
			return false
		}
		m.cleaned++
		holders = append(holders, h)
		return true
	})
	for _, h := range holders {
		m.revoke(h, wire.CodeForced)
	}
}

// forcedTo returns the fence up to which a waiting OpForce has revoked all grants of key, or 0 if
// that is unknown.
func (m *machine) forcedTo(key string) (fence uint64) {
	m.forces.DescendLessOrEqual(force{key: key, fence: fenceEnd}, func(f force) bool {
		if f.key == key && m.request(f.session, f.seq).state == forcing {
			fence = f.fence
		}
		return false
	})
	return fence
}

var tooManyForces = fmt.Sprintf("%d requests wait for the end of its grants", maxForces)

// release revokes the grant that a handle names.
func (m *machine) release(ses *session, o *wire.Op) {
	m.revokeByHandle(ses, o, releasing, wire.CodeUnlocked)
}

// adopt revokes the grant that a handle names, in order to move it to ses.
func (m *machine) adopt(ses *session, o *wire.Op) {
	m.revokeByHandle(ses, o, adopting, wire.CodeMoved)
}

// revokeByHandle revokes the grant that the handle in o names, and makes o wait for the holder.
func (m *machine) revokeByHandle(ses *session, o *wire.Op, state requestState, code wire.Code) {
	if !m.begin(ses, o) {
		return
	}
	g := m.byHandle(o.Options.Handle)
	switch {
	case ses.requests >= MaxRequests:
		m.reject(ses, o, wire.CodeLimit, tooManyInUse)
		return
	case g == nil, state == adopting && g.revoked && g.code != wire.CodeMoved:
		m.reject(ses, o, wire.CodeNotHeld, handleGone)
		return
	case m.lock(g.key).forces >= maxForces:
		m.reject(ses, o, wire.CodeLimit, tooManyForces)
		return
	}
	m.await(m.record(ses, o, g.key, state), g.fence)
	m.revoke(g, code)
}

// returnDetached ends the detached grant that h names, because the process that took it has
// unlocked it. An adopted grant stays, because the adopter holds it.
func (m *machine) returnDetached(h wire.Handle) {
	if r := m.byHandle(h); r != nil && (r.extras == nil || !r.extras.adopted) {
		m.withdraw(r, byUnlock, &m.releases)
	}
}

// await makes the new request r wait for the end of revoked grants up to fence.
func (m *machine) await(r *request, fence uint64) {
	r.ticket = m.ticket()
	r.fence = fence
	m.forces.ReplaceOrInsert(r.force())
	m.mutableLock(m.lock(r.key)).forces++
}

// revoke tells the holder of r to release it. The grant lasts until the holder confirms or its
// session ends. A grant without a session needs no confirmation. A revocation that ends the grant
// overrides a revocation that moves it.
func (m *machine) revoke(r *request, code wire.Code) {
	if r.revoked {
		if r.code == wire.CodeMoved && code != wire.CodeMoved {
			m.mutableRequest(r).code = code
		}
		return
	}
	r = m.mutableRequest(r)
	r.revoked, r.code = true, code
	if r.session == noSession {
		m.takeRequest(r.session, r.seq)
		m.finishRevocation(nil, r, &m.releases)
		return
	}
	if ses := m.session(r.session); ses != nil { // an ended session loses its grants anyway
		m.mutableSession(ses).revoked++
		m.emit(r.session, revocation(r))
	}
}

// finishRevocation ends the revoked grant r, or moves it to its adopter, after the holder has
// released it. A detached grant stays if its adopter has given up. The caller has removed r from
// m.requests. ses is the session of r, or nil.
func (m *machine) finishRevocation(ses *session, r *request, count *uint64) {
	switch r.code {
	case wire.CodeMoved:
		if a := m.adopter(r); a != nil {
			m.moveTo(ses, r, a)
			return
		}
		if r.isDetached() { // the adopter has given up
			m.detach(ses, r)
			return
		}
		m.drop(r, byOthers, count)
	case wire.CodeUnlocked:
		m.drop(r, byOthers, count)
	case wire.CodeExpired:
		m.drop(r, byExpiry, &m.expirations)
	default:
		m.drop(r, byForce, count)
	}
}

// adopter returns the oldest request that waits to adopt r, or nil.
func (m *machine) adopter(r *request) (found *request) {
	m.forces.AscendRange(force{key: r.key, fence: r.fence}, force{key: r.key, fence: r.fence + 1}, func(f force) bool {
		if a := m.request(f.session, f.seq); a.state == adopting {
			found = a
		}
		return found == nil
	})
	return found
}

// moveTo transfers the grant r to the adopting request a.
func (m *machine) moveTo(ses *session, r, a *request) {
	m.forces.Delete(a.force())
	m.mutableLock(m.lock(a.key)).forces--
	m.reportDisarmed(r)
	x := r.cloneExtras()
	if x.origin.IsZero() {
		x.origin, x.nonce = r.origin(), ses.owner.Nonce
	}
	x.adopted = true
	x.timer = timer{}
	x.leaveParent()
	n := m.reassign(r, a.session, a.seq, x)
	n.revoked, n.code = false, wire.CodeOK
	m.event(evMoved, n)
	m.emitState(n)
	if m.adopter(n) != nil { // another adopter waits, so the grant moves again
		m.revoke(n, wire.CodeMoved)
	}
}

// settleForces answers the revoking requests of l whose grants have all ended. The parameter ended
// is the fence of the grant that has just ended. l must be mutable.
//
// A key with many holders can have a thousand revoking requests. So settleForces visits only the
// requests that it answers, and the requests that wait for exactly that fence.
func (m *machine) settleForces(l *lock, ended uint64) {
	if l.forces == 0 {
		return
	}
	var over []force
	oldest := m.oldestGrant(l)
	m.forces.AscendRange(force{key: l.key}, force{key: l.key, fence: oldest}, func(f force) bool {
		over = append(over, f)
		return true
	})
	if ended >= oldest {
		m.forces.AscendRange(force{key: l.key, fence: ended}, force{key: l.key, fence: ended + 1}, func(f force) bool {
			if m.request(f.session, f.seq).state != forcing {
				over = append(over, f)
			}
			return true
		})
	}
	slices.SortFunc(over, func(a, b force) int { return cmp.Compare(a.ticket, b.ticket) })
	for _, f := range over {
		m.forces.Delete(f)
		l.forces--
		r := m.mutableRequest(m.request(f.session, f.seq))
		if r.state == adopting {
			m.fail(r, wire.CodeNotHeld, handleGone)
			continue
		}
		r.state = settled
		r.since = m.wall
		r.ticket = 0
		r.fence = 0
		m.emitState(r)
	}
}

// youngestGrant returns the greatest fence among the grants of l. l must have a grant.
func (m *machine) youngestGrant(l *lock) (fence uint64) {
	if l.session != 0 {
		return m.request(l.session, l.seq).fence
	}
	m.holds.DescendLessOrEqual(indexEntry{key: l.key, at: fenceEnd}, func(p indexEntry) bool {
		fence = p.at
		return false
	})
	return fence
}

// oldestGrant returns the smallest fence among the grants of l, or fenceEnd if l has none.
func (m *machine) oldestGrant(l *lock) uint64 {
	if h := m.firstHolder(l); h != nil {
		return h.fence
	}
	return fenceEnd
}
