package raftfsm

import "github.com/godistlock/distlock/internal/wire"

// Each timer stores when it ends on one shared count, state.elapsed. So PassTime shortens all
// timers in constant time. A snapshot stores the remaining times, and a restored state counts from
// zero.
//
// The remaining time decides nothing here. It is an upper bound from which the next leader
// continues, and a timer ends only when a leader says so. A replica of an old library version that
// skips PassTime therefore makes the same decisions, and only has greater bounds. That is why
// PassTime needs no new version, which would keep each cluster with a timer from going back to such
// a release. No outcome may ever depend on the remaining time.

// left returns the remaining ms of t. The elapsed time never takes the last one.
func (t timer) left(elapsed int64) int64 {
	return t.ends - min(elapsed, max(0, t.ends-1))
}

// passTime shortens all timers.
func (m *machine) passTime(c PassTime) Reply {
	if c.Term != m.term {
		return Reply{Code: wire.CodeStale}
	}
	m.elapsed += c.Elapsed
	return Reply{}
}

// replaceTimer gives r the timer t, and returns the mutable request.
func (m *machine) replaceTimer(r *request, t timer) *request {
	r = m.mutableRequest(r)
	x := r.cloneExtras()
	x.timer = t
	m.setExtras(r, x)
	return r
}

// reportArmed tells the leader to start the timer of the grant or cooldown r.
func (m *machine) reportArmed(r *request) { m.res.Armed = append(m.res.Armed, m.timerOf(r)) }

// reportDisarmed tells the leader to stop the timer of r, if it has one.
func (m *machine) reportDisarmed(r *request) {
	if r.hasTimer() {
		m.res.Disarmed = append(m.res.Disarmed, r.fence)
	}
}

// byTimer returns the grant or cooldown with a timer that has this first key and fence, or nil.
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

// holderAt returns the exclusive holder of key, or else the holder with this rank, or nil.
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

// setTimer sets the time after which a grant ends. The first OpSetTimeLimit detaches the grant from
// its session.
func (m *machine) setTimer(ses *session, o *wire.Op) {
	r := m.request(ses.id, o.Seq)
	if r == nil || r.state != granted {
		m.emit(ses.id, wire.Outcome{Kind: wire.OutEnded, Seq: o.Seq})
		return
	}
	if r.extras == nil || o.Options.Revision > r.extras.timer.revision {
		attached := !r.isDetached()
		r = m.replaceTimer(r, timer{ends: m.elapsed + o.Options.Time, armed: m.index, revision: o.Options.Revision})
		m.reportArmed(r)
		if attached {
			m.event(evDetached, r)
		}
	}
	m.emit(ses.id, wire.Outcome{Kind: wire.OutUpdated, Seq: o.Seq, Fence: r.extras.timer.revision})
}

// extend restarts the timer of a detached grant, for any process that has its handle.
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
	r = m.replaceTimer(r, timer{ends: m.elapsed + c.Time, armed: m.index, revision: r.extras.timer.revision, byHandle: true})
	m.reportArmed(r)
	return Reply{}
}

// updateTimers stores the remaining times, and ends the grants and cooldowns that have expired.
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
			shorter.ends = min(shorter.ends, m.elapsed+t.Left)
			m.replaceTimer(r, shorter)
		case r.state == cooling:
			m.takeRequest(r.session, r.seq)
			m.reportDisarmed(r)
			for _, key := range r.keys() {
				m.vacate(key, r)
			}
		case r.extras.timer.byHandle:
			// The process that took the grant may still rely on a longer time, so it must close Done first.
			m.revoke(r, wire.CodeExpired)
		default:
			m.withdraw(r, byExpiry, &m.expirations)
		}
	}
	return Reply{}
}

// withdraw ends a grant that its session has not finished, and tells the session if there is one.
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

// detach moves the detached grant r to noSession, after its session has ended or has released it
// for an adoption. The caller has removed r from m.requests.
func (m *machine) detach(ses *session, r *request) {
	x := r.cloneExtras()
	if x.origin.IsZero() {
		x.origin, x.nonce = r.origin(), ses.owner.Nonce
	}
	x.leaveParent()
	n := m.reassign(r, noSession, m.ticket(), x)
	n.revoked, n.code = false, wire.CodeOK
}
