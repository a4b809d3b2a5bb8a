package raftfsm

import (
	"fmt"
	"slices"

	"github.com/godistlock/distlock/internal/wire"
)

// create creates a session for a process or, if the command is a retry, renews the existing one.
// Another session with the same name is replaced only if the command reports that session as lost
// (in c.Previous) or proves that its process is dead.
func (m *machine) create(c *wire.CreateSession) Reply {
	if !m.open {
		return Reply{Code: wire.CodeNotOpen, Text: "the cluster has not opened yet"}
	}
	if old := m.named(c.Name); old != nil && old.owner.Nonce == c.Nonce { // a resend
		old = m.mutableSession(old)
		old.renewed = m.index
		// The process restarts its session deadline from this retry, so the leader must restart its own
		// expiry timer too. Otherwise the session could expire while the process still relies on it.
		m.res.Created = append(m.res.Created, old.id)
		return Reply{Session: old.id}
	}
	if c.Previous != 0 {
		if old := m.session(c.Previous); old != nil && old.owner.Instance == c.Instance {
			m.endSession(old, lost, SessionExpired)
		}
	}
	if old := m.named(c.Name); old != nil {
		// Death can only be proven by a different run (instance) of the process. If the instances match,
		// this command is a delayed duplicate and the process has since created a newer session.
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

// close terminates a session at its owner's request.
func (m *machine) close(c Close) Reply {
	ses := m.session(c.Session)
	if ses == nil {
		return Reply{Code: wire.CodeSessionEnded}
	}
	m.endSession(ses, closed, SessionClosed)
	return Reply{}
}

// expire terminates a session whose TTL ran out, unless the leader's measurement is stale.
//
// Invariant: an Expire has no effect if the term changed or a retried Create was applied after the
// leader took its measurement. In the first case another leader may have renewed the session, and
// in the second the process measures a new deadline from its retry. Expiring the session could then
// give away locks that their holder still relies on. Ordinary renewals bypass the log, so the
// leader has to account for those itself (see internal/leader/expiry.go).
func (m *machine) expire(c Expire) Reply {
	ses := m.session(c.Session)
	if ses == nil || c.Term != m.term || c.Seen != ses.renewed {
		return Reply{Code: wire.CodeStale}
	}
	m.endSession(ses, expired, SessionExpired)
	return Reply{}
}

// endSession terminates a session and starts removing all of its requests except detached grants.
// If the current log entry's cleanup budget (maxCleanup) runs out, the session stays in m.ended and
// later entries finish the job.
func (m *machine) endSession(ses *session, how endReason, kind NoticeKind) {
	m.res.Notices = append(m.res.Notices, Notice{Kind: kind, Member: ses.owner.Name, Locks: m.countHeldBy(ses.id)})
	m.sessions.Delete(ses)
	m.names.Delete(ses)
	c := *ses
	c.gen = m.gen
	c.end = how
	m.ended.ReplaceOrInsert(&c)
	m.res.Ended = append(m.res.Ended, ses.id)
	m.cleanUpEnded()
}

// cleanUpEnded cleans up terminated sessions until the entry's maxCleanup budget runs out.
func (m *machine) cleanUpEnded() {
	for m.cleaned < maxCleanup {
		ses, ok := m.ended.Min()
		if !ok {
			return
		}
		if ses.gen != m.gen { // ses may be shared with a View
			c := *ses
			c.gen = m.gen
			ses = &c
			m.ended.ReplaceOrInsert(ses)
		}
		m.cleanUpSome(ses)
	}
}

// cleanUpSome removes a batch of a terminated session's requests. Once none are left, it removes
// the session's ranges of unseen sequence numbers, and finally the session itself.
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
	for _, r := range some { // cancel waiters first, so that they can't get the freed keys
		if r.state != granted {
			m.takeRequest(r.session, r.seq)
			m.tearDown(ses, r, byUnlock)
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

// cleanUpGrant handles a grant whose session has terminated. It completes a pending revocation if
// there is one. Otherwise it releases the grant, unless the grant is detached. The caller must
// already have removed r from m.requests.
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

// markDead records that server was proven dead. Only the most recent MaxDead servers are kept.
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

// markAlive removes server from the dead list. Creating a session shows that a server is alive.
func (m *machine) markAlive(server wire.UUID) {
	if i := slices.Index(m.dead, server); i >= 0 {
		m.dead = slices.Concat(m.dead[:i], m.dead[i+1:])
	}
}
