package raftfsm

import "github.com/godistlock/distlock/internal/wire"

// An adoption first revokes the grant (revoke.go), and then moves it to the adopter. The keys stay
// held throughout.
//
// Invariant: each adopter gets a new token. The previous holder may only be paused, and a guard
// can't tell two holders of one token apart. Entries before StandInVersion keep the token,
// because a stored log must replay to the state that it had.
//
// The handle stays valid, although it contains the original token. A grant that no longer has that
// token is renumbered, as is a stand-in (restore.go). Its origin then consists of a pseudo-session
// and the original token, and its nonce is the handle's Check. The original token also remains its
// ID in the witness, and passes to its cooldown.

// The Origin.Session of a renumbered grant says which cluster has issued its handle. Two clusters
// may have issued the same token.
const (
	earlierCluster = noSession + 1
	thisCluster    = noSession + 2
)

func (r *request) isRenumbered() bool {
	session := r.origin().Session
	return session == earlierCluster || session == thisCluster
}

// isAdoptable reports whether the grant r can move now. That takes a usable token. Nor may r move
// if a force-unlock has yet to revoke it, because that only looks for the old token.
func (m *machine) isAdoptable(r *request) bool {
	if m.format < StandInVersion {
		return !r.isStandIn()
	}
	for _, key := range r.keys() {
		if f, isForced := m.revoking.Get(fenceRange{key: key}); isForced && f.from <= r.fence && r.fence <= f.to {
			return false
		}
	}
	return m.granting() && m.fence+1 < fenceEnd
}

// takeAdopters removes the requests that wait to adopt r from m.forces, and returns them, oldest
// first. If r is no longer adoptable, it fails them instead.
func (m *machine) takeAdopters(r *request) (adopters []*request) {
	concrete(m.forces).AscendRange(force{key: r.key, fence: r.fence}, force{key: r.key, fence: r.fence + 1}, func(f force) bool {
		if a := m.request(f.session, f.seq); a.state == adopting {
			adopters = append(adopters, a)
		}
		return true
	})
	for _, a := range adopters {
		m.forces.Delete(a.force())
		m.mutableLock(m.lock(a.key)).forces--
	}
	if m.isAdoptable(r) {
		return adopters
	}
	for _, a := range adopters {
		m.fail(m.mutableRequest(a), wire.CodeNotHeld, handleGone)
	}
	return nil
}

// moveTo transfers grant r to the first of adopters, and makes the others wait for it in turn. The
// caller must already have removed r from m.requests. ses is r's session, or nil.
func (m *machine) moveTo(ses *session, r *request, adopters []*request) {
	m.reportDisarmed(r)
	x := r.cloneExtras()
	if x.origin.IsZero() {
		x.origin, x.nonce = r.origin(), ses.owner.Nonce
	}
	if r.isStandIn() && x.where != "" { // x.details may otherwise be the shared noDetails
		x.where, x.holder = "", ""
	}
	x.adopted = true
	x.timer = timer{}
	x.leaveParent()
	moved := *r
	if m.format >= StandInVersion {
		moved.fence = m.renumber(r, x)
	}
	n := m.reassign(&moved, adopters[0].session, adopters[0].seq, x)
	n.revoked, n.code = false, wire.CodeOK
	if n.fence != r.fence { // watchers track holders by their tokens
		m.event(evReleased, r)
		m.event(evGranted, n)
	}
	m.event(evMoved, n)
	m.emitState(n)
	for _, a := range adopters[1:] {
		a = m.mutableRequest(a)
		a.fence = n.fence
		m.forces.ReplaceOrInsert(a.force())
		m.mutableLock(m.lock(a.key)).forces++
	}
	if len(adopters) > 1 {
		m.revoke(n, wire.CodeMoved)
	}
}

// renumber returns the next token for r, and removes the index entries that no longer apply. x is
// what replaces r.extras, and must have r's origin. The caller must reassign r.
func (m *machine) renumber(r *request, x *extras) (fence uint64) {
	if !r.isCounted() {
		m.grants++
	}
	if !r.isRenumbered() {
		m.moves.Delete(move{from: x.origin})
		x.nonce = wire.NewHandle(x.nonce, x.origin, r.fence).Check()
		x.origin = wire.Origin{Session: thisCluster, Seq: r.fence}
	}
	for _, key := range r.keys() {
		m.holds.Delete(indexEntry{key: key, at: r.rank()})
	}
	m.fence++
	return m.fence
}
