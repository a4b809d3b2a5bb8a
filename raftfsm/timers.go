package raftfsm

import "github.com/godistlock/distlock/internal/wire"

// Each timer stores its expiry relative to a shared counter, state.elapsed, which lets PassTime
// advance all timers in constant time. Snapshots store the remaining times instead, and a restored
// state starts counting from zero.
//
// Invariant: a timer only expires when a leader commits that decision. Its remaining time is just
// an upper bound, from which the next leader or the next cluster resumes.

// left returns t's remaining time in ms. For a running timer it is at least 1, however much time
// has elapsed.
func (t timer) left(elapsed int64) int64 {
	return t.expiresAt - min(elapsed, max(0, t.expiresAt-1))
}

// passTime advances all timers.
func (m *machine) passTime(c PassTime) Reply {
	if c.Term != m.term {
		return Reply{Code: wire.CodeStale}
	}
	m.elapsed += c.Elapsed
	return Reply{}
}

// replaceTimer sets r's timer to t and returns the mutable request.
func (m *machine) replaceTimer(r *request, t timer) *request {
	r = m.mutableRequest(r)
	x := r.cloneExtras()
	x.timer = t
	m.setExtras(r, x)
	return r
}

// reportArmed notifies the leader to start timing grant or cooldown r.
func (m *machine) reportArmed(r *request) { m.res.Armed = append(m.res.Armed, m.timerOf(r)) }

// reportDisarmed notifies the leader to stop r's timer, if it has one.
func (m *machine) reportDisarmed(r *request) {
	if r.hasTimer() {
		m.res.Disarmed = append(m.res.Disarmed, r.fence)
	}
}

// byTimer returns the grant or cooldown with the given first key and token, or nil if there is none
// or it has no timer.
func (m *machine) byTimer(key string, fence uint64) *request {
	r := m.holderAt(key, fence)
	if r == nil {
		r = m.holderAt(key, fenceEnd+fence)
	}
	if r == nil || !r.hasTimer() {
		return nil
	}
	if r.key != key || r.fence != fence {
		return nil
	}
	return r
}

// holderAt returns key's exclusive holder if it has one. Otherwise it returns the holder with the
// given sort key (see request.rank), or nil.
func (m *machine) holderAt(key string, rank uint64) *request {
	if l := m.lock(key); l != nil && l.session != 0 {
		return m.request(l.session, l.seq)
	}
	if p, ok := m.holds.Get(indexEntry{key: key, at: rank}); ok {
		return m.at(p)
	}
	return nil
}

func (s *state) timerOf(r *request) Timer {
	t := r.extras.timer
	return Timer{Key: r.key, Fence: r.fence, Armed: t.armed, Left: t.left(s.elapsed), Keys: len(r.keys())}
}

// setTimer applies an OpSetTimeLimit, which sets a grant's expiry. A grant's first OpSetTimeLimit
// detaches it from its session. An operation that is a duplicate, or older than the last one
// applied, leaves the timer unchanged.
func (m *machine) setTimer(ses *session, o *wire.Op) {
	r := m.request(ses.id, o.Seq)
	if r == nil || r.state != granted {
		m.emit(ses.id, wire.Outcome{Kind: wire.OutEnded, Seq: o.Seq})
		return
	}
	if r.extras == nil || o.Options.Revision > r.extras.timer.revision {
		attached := !r.isDetached()
		r = m.replaceTimer(r, timer{expiresAt: m.elapsed + o.Options.Time, armed: m.index, revision: o.Options.Revision})
		m.reportArmed(r)
		if attached {
			m.event(evDetached, r)
		}
	}
	m.emit(ses.id, wire.Outcome{Kind: wire.OutUpdated, Seq: o.Seq, Fence: r.extras.timer.revision})
}

// extend restarts a detached grant's timer on behalf of any process that has its handle.
func (m *machine) extend(c Extend) Reply {
	r := m.byHandle(c.Handle)
	switch {
	case m.format < ExtendVersion || c.Time == 0:
		return Reply{Code: wire.CodeInvalid}
	case r == nil || r.revoked:
		return Reply{Code: wire.CodeNotHeld}
	case !r.isDetached():
		return Reply{Code: wire.CodeInvalid}
	}
	if !r.isCounted() {
		m.grants++
	}
	r = m.replaceTimer(r, timer{expiresAt: m.elapsed + c.Time, armed: m.index, revision: r.extras.timer.revision, byHandle: true})
	m.reportArmed(r)
	return Reply{}
}

// updateTimers stores the remaining times measured by the leader, and releases the grants and
// cooldowns that have expired.
//
// Invariant: a measurement only applies to the run of the timer that it was taken from. Restarting
// a timer changes its armed index, and we skip updates whose Armed doesn't match. Otherwise an
// expiry proposed just before an extension committed would release a lock that the caller believes
// it extended.
func (m *machine) updateTimers(c UpdateTimers) Reply {
	if c.Term != m.term {
		return Reply{Code: wire.CodeStale}
	}
	for _, t := range c.Timers {
		r := m.byTimer(t.Key, t.Fence)
		switch {
		case r == nil || r.extras.timer.armed != t.Armed:
		case t.Left > 0:
			shorter := r.extras.timer
			shorter.expiresAt = min(shorter.expiresAt, m.elapsed+t.Left)
			m.replaceTimer(r, shorter)
		case r.state == cooling:
			m.endCooldown(r)
		case r.extras.timer.byHandle:
			// Extend may have moved the expiry earlier without the original holder knowing. Revoke the grant
			// instead of releasing it, so that the holder closes its Done channel before the keys are freed.
			m.revoke(r, wire.CodeExpired)
		default:
			m.withdraw(r, byExpiry, &m.expirations)
		}
	}
	return Reply{}
}

// withdraw releases a grant even though its session hasn't sent an OpFinish for it. The session is
// notified if it is still live.
func (m *machine) withdraw(r *request, why cause, count *uint64) {
	m.takeRequest(r.session, r.seq)
	if ses := m.session(r.session); ses != nil {
		ses = m.mutableSession(ses)
		ses.requests--
		if r.revoked {
			ses.revoked--
		}
		m.emit(ses.id, wire.Outcome{Kind: wire.OutEnded, Seq: r.seq})
	}
	m.drop(r, why, count)
}

// detach moves the detached grant r to the pseudo-session noSession. This happens when r's session
// terminates, or when the session gives r up for an adoption that has since been cancelled. The
// caller must already have removed r from m.requests.
func (m *machine) detach(ses *session, r *request) {
	if ses != nil && r.isPersistent() {
		m.noteDeparture(ses)
	}
	x := r.cloneExtras()
	if x.origin.IsZero() {
		x.origin, x.nonce = r.origin(), ses.owner.Nonce
	}
	x.leaveParent()
	n := m.reassign(r, noSession, m.ticket(), x)
	n.revoked, n.code = false, wire.CodeOK
}
