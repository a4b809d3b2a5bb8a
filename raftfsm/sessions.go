package raftfsm

import (
	"fmt"
	"slices"

	"github.com/godistlock/distlock/internal/wire"
)

// create creates a session for a process. If c is a resend, create renews the existing session.
func (m *machine) create(c *wire.CreateSession) Reply {
	if !m.open {
		return Reply{Code: wire.CodeNotOpen, Text: "the cluster has not opened yet"}
	}
	if old := m.named(c.Name); old != nil && old.owner.Nonce == c.Nonce { // a resend
		old = m.mutableSession(old)
		old.renewed = m.index
		// The process counts its deadline from this resend, so the leader must do the same.
		m.res.Created = append(m.res.Created, old.id)
		return Reply{Session: old.id}
	}
	if c.Previous != 0 {
		if old := m.session(c.Previous); old != nil && old.owner.Instance == c.Instance {
			m.endSession(old, lost, SessionExpired)
		}
	}
	if old := m.named(c.Name); old != nil {
		// An instance cannot prove itself dead. In that case c is a late resend, and the instance has
		// created a newer session since.
		if old.owner.Instance == c.Instance || !c.Proof.ProvesDead(old.owner.Proof) {
			return Reply{Code: wire.CodeNameTaken, Session: old.id, Text: fmt.Sprintf("the session of a process named %q is still alive", c.Name)}
		}
		if old.owner.Server != c.Server {
			m.markDead(old.owner.Server)
		}
		m.endSession(old, expired, SessionDead)
	}
	if m.sessions.Len() >= MaxSessions {
		return Reply{Code: wire.CodeLimit, Text: fmt.Sprintf("%d sessions (MaxSessions)", MaxSessions)}
	}
	m.markAlive(c.Server)
	m.lastSession++
	ses := &session{gen: m.gen, id: m.lastSession, next: 1, renewed: m.index, owner: c}
	m.sessions.ReplaceOrInsert(ses)
	m.names.ReplaceOrInsert(ses)
	m.res.Created = append(m.res.Created, ses.id)
	return Reply{Session: ses.id}
}

// close ends a session at the request of its process.
func (m *machine) close(c Close) Reply {
	ses := m.session(c.Session)
	if ses == nil {
		return Reply{Code: wire.CodeSessionEnded}
	}
	m.endSession(ses, closed, SessionClosed)
	return Reply{}
}

// expire ends a session whose TTL has run out, unless the leader's measurement is stale.
func (m *machine) expire(c Expire) Reply {
	ses := m.session(c.Session)
	if ses == nil || c.Term != m.term || c.Seen != ses.renewed {
		return Reply{Code: wire.CodeStale}
	}
	m.endSession(ses, expired, SessionExpired)
	return Reply{}
}

// endSession ends a session and all its requests, except its detached grants.
func (m *machine) endSession(ses *session, how endReason, kind NoticeKind) {
	m.res.Notices = append(m.res.Notices, Notice{Kind: kind, Member: ses.owner.Name, Locks: m.heldBy(ses.id, MaxCounted)})
	m.sessions.Delete(ses)
	m.names.Delete(ses)
	c := *ses
	c.gen = m.gen
	c.end = how
	m.ended.ReplaceOrInsert(&c)
	m.res.Ended = append(m.res.Ended, ses.id)
	m.cleanUpEnded()
}

// cleanUpEnded continues the cleanup of ended sessions, within the budget maxCleanup.
func (m *machine) cleanUpEnded() {
	for m.cleaned < maxCleanup {
		ses, ok := m.ended.Min()
		if !ok {
			return
		}
		if ses.gen != m.gen { // ses may be part of a View
			c := *ses
			c.gen = m.gen
			ses = &c
			m.ended.ReplaceOrInsert(ses)
		}
		m.cleanUpSome(ses)
	}
}

// cleanUpSome ends some requests of ses. If none is left, it removes the gaps of ses, and at last
// ses itself.
func (m *machine) cleanUpSome(ses *session) {
	some := m.requestsOf(ses, maxCleanup-m.cleaned)
	m.cleaned++
	for i, r := range some {
		m.cleaned += len(r.keysTo(&m.oneKey))
		if m.cleaned >= maxCleanup {
			some = some[:i+1]
			break
		}
	}
	for _, r := range some { // end the waits first, so that the session gets no new grant
		if r.state != granted {
			m.takeRequest(r.session, r.seq)
			m.end(ses, r, byUnlock)
		}
	}
	for _, r := range some {
		if r.state == granted {
			m.takeRequest(r.session, r.seq)
			m.cleanUpGrant(ses, r)
		}
	}
	if len(some) > 0 {
		return
	}
	m.dropGaps(ses)
	if ses.gaps == 0 {
		m.ended.Delete(ses)
	}
}

// cleanUpGrant ends the grant r of the ended session ses. The caller has removed r from m.requests.
func (m *machine) cleanUpGrant(ses *session, r *request) {
	why := byExpiry
	count := &m.releases
	switch ses.end {
	case closed:
		why = byOthers
	case expired:
		count = &m.expirations
	}
	switch {
	case r.revoked:
		m.finishRevocation(ses, r, count)
	case r.isDetached():
		m.detach(ses, r)
	default:
		m.drop(r, why, count)
	}
}

func (m *machine) named(name string) *session {
	ses, _ := m.names.Get(&session{owner: &wire.CreateSession{Name: name}})
	return ses
}

// markDead records that server is proven dead. It keeps the latest MaxDead servers.
func (m *machine) markDead(server wire.UUID) {
	if server.IsZero() {
		return
	}
	m.markAlive(server)
	if len(m.dead) == MaxDead {
		m.dead = m.dead[1:]
	}
	m.dead = append(m.dead[:len(m.dead):len(m.dead)], server)
}

// markAlive removes server from the dead servers. A server that creates a session is alive.
func (m *machine) markAlive(server wire.UUID) {
	if i := slices.Index(m.dead, server); i >= 0 {
		m.dead = slices.Concat(m.dead[:i], m.dead[i+1:])
	}
}
