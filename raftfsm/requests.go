package raftfsm

import (
	"fmt"

	"github.com/godistlock/distlock/internal/wire"
)

// A process resends its unacknowledged operations on every new connection, so the log can contain
// an operation twice, or a cancellation before the request it cancels. To handle this, each request
// has a sequence number within its session.
//
// Invariant: a sequence number starts at most one request, and never after it was finished. Both
// begin and finish mark the number as seen, and begin only accepts unseen numbers. Otherwise a
// delayed duplicate could be granted to a caller that has moved on and will never release it.

// ops applies a session's operations in order.
func (m *machine) ops(c Ops) Reply {
	ses := m.session(c.Session)
	if ses == nil {
		return Reply{Code: wire.CodeSessionEnded}
	}
	ses = m.mutableSession(ses) // no View is taken mid-entry, so ses stays safe to modify
	for i := range c.Ops {
		m.op(ses, &c.Ops[i])
	}
	return Reply{}
}

func (m *machine) op(ses *session, o *wire.Op) {
	switch o.Kind {
	case wire.OpAcquire:
		m.acquire(ses, o)
	case wire.OpFinish:
		m.finish(ses, o.Seq, byUnlock)
	case wire.OpConfirm:
		m.confirmRevocation(ses, o.Seq)
	case wire.OpForce:
		m.force(ses, o)
	case wire.OpForget:
		m.forget(ses, o.Seq)
	case wire.OpRequest:
		m.acquireWithOptions(ses, o)
	case wire.OpExpire:
		m.finish(ses, o.Seq, byExpiry)
	case wire.OpSetTimeLimit:
		m.setTimer(ses, o)
	case wire.OpDowngrade:
		m.downgrade(ses, o.Seq)
	case wire.OpRelease:
		m.release(ses, o)
	case wire.OpAdopt:
		m.adopt(ses, o)
	case wire.OpReturn:
		m.returnDetached(o.Options.Handle)
		m.finish(ses, o.Seq, byUnlock) // marks o.Seq as seen and emits OutEnded
	}
}

// begin reports whether an operation starts a new request. For a duplicate of a live request, it
// emits that request's current outcome again. It ignores a duplicate of a finished request, which
// must not be granted a second time.
func (m *machine) begin(ses *session, o *wire.Op) bool {
	if o.Seq < ses.next {
		if r := m.request(ses.id, o.Seq); r != nil {
			m.emitState(r)
			return false
		}
		if !m.inGap(ses, o.Seq) {
			if o.Kind == wire.OpAcquire || o.Kind == wire.OpRequest {
				m.res.Ignored = append(m.res.Ignored, wire.Origin{Session: ses.id, Seq: o.Seq})
			}
			return false
		}
	}
	// The session has so many requests that we can't even store this one as failed, so we must leave
	// its sequence number unseen. Otherwise a resend would look like a duplicate of a finished request
	// and get no response.
	if ses.requests >= 2*MaxRequests {
		m.emit(ses.id, tooManyRequests(o.Seq))
		return false
	}
	if !m.tryMarkSeen(ses, o.Seq) {
		m.emit(ses.id, tooManyGaps(o.Seq))
		return false
	}
	return true
}

// record stores a new request.
func (m *machine) record(ses *session, o *wire.Op, key string, state requestState) *request {
	r := &request{gen: m.gen, session: ses.id, seq: o.Seq, key: key, since: m.wall, state: state}
	m.putRequest(r)
	ses.requests++
	return r
}

// reject stores a failed request for the operation, and emits the failure.
func (m *machine) reject(ses *session, o *wire.Op, code wire.Code, text string) {
	m.fail(m.record(ses, o, "", failed), code, text)
}

// fail marks r as failed and emits the failure. r must be mutable and in no queue.
func (m *machine) fail(r *request, code wire.Code, text string) {
	if len(text) > wire.MaxText {
		text = text[:wire.MaxText]
	}
	m.unaccount(r)
	*r = request{gen: r.gen, session: r.session, seq: r.seq, since: m.wall, state: failed, code: code, extras: newExtras(details{text: text})}
	m.account(r)
	m.emitState(r)
}

// acquire applies an OpAcquire, which requests an exclusive lock on one key.
func (m *machine) acquire(ses *session, o *wire.Op) {
	if !m.begin(ses, o) {
		return
	}
	// Fast path: the key is idle.
	withinLimits := ses.requests < MaxRequests && m.fence+1 < fenceEnd
	if m.lock(o.Key) == nil && m.granting() && withinLimits {
		l := &lock{gen: m.gen, key: o.Key}
		m.putLock(l)
		r := m.record(ses, o, o.Key, waiting)
		m.nextFence(r)
		m.addHolder(l, r)
		m.emitState(r)
		return
	}
	key := [1]string{o.Key}
	m.serveBefore(key[:])
	if code, why := m.checkRequest(ses, key[:], 0); code != wire.CodeOK {
		m.reject(ses, o, code, why)
		return
	}
	m.grantOrEnqueue(m.record(ses, o, o.Key, waiting), o.Try)
}

// acquireWithOptions applies an OpRequest, which can have several keys, any mode, and options.
func (m *machine) acquireWithOptions(ses *session, o *wire.Op) {
	if !m.begin(ses, o) {
		return
	}
	a := o.Options
	m.serveBefore(a.Keys)
	if code, why := m.checkRequest(ses, a.Keys, a.Limit); code != wire.CodeOK {
		m.reject(ses, o, code, why)
		return
	}
	r := m.record(ses, o, a.Keys[0], waiting)
	r.mode, r.weight = a.Mode, a.Weight
	m.setExtras(r, m.extrasCache.intern(extrasOf(a, o.Seq)))
	m.grantOrEnqueue(r, o.Try)
}

// grantOrEnqueue grants the new request r if possible, and otherwise queues it. If try is set, r
// fails instead of waiting.
func (m *machine) grantOrEnqueue(r *request, try bool) {
	blocked := m.blockedAt(r)
	if blocked == "" && m.granting() {
		m.countOvertakes(r)
		m.grant(r)
		return
	}
	if blocked == "" {
		blocked = r.key
	}
	l := m.lock(blocked)
	switch {
	case try:
		m.fail(r, wire.CodeHeld, m.whyNotFree(l, r))
		// A stored failure doesn't record who holds the key, so add that to the outcome that m.fail just
		// emitted.
		m.noteBlocker(&m.res.Outcomes[len(m.res.Outcomes)-1].Outcome, l)
		return
	case l != nil && l.waiters >= MaxWaiters:
		m.fail(r, wire.CodeLimit, tooManyWaiters)
		return
	}
	if why := m.selfDeadlockText(r); why != "" {
		m.fail(r, wire.CodeDeadlock, why)
		return
	}
	m.enqueue(r, blocked)
}

// extrasOf returns the optional fields (request.extras) for a request with the given options, or
// nil if it needs none.
func extrasOf(a *wire.RequestOptions, seq uint64) *extras {
	x := details{
		limit: a.Limit, ttl: a.TTL, cooldown: a.Cooldown, value: a.Value, where: a.Where, parent: a.Under,
	}
	if len(a.Keys) > 1 {
		x.keys = a.Keys
	}
	// The enclosing (parent) lock must have been requested before the lock nested inside it, so ignore
	// a parent whose sequence number isn't lower.
	if x.parent >= seq {
		x.parent = 0
	}
	if x.limit == 0 && !x.hasOptions() {
		return nil
	}
	return newExtras(x)
}

// checkRequest returns CodeOK if a request for keys may be granted or queued. Otherwise it returns
// the code and message to reject it with.
func (m *machine) checkRequest(ses *session, keys []string, limit uint32) (wire.Code, string) {
	switch {
	case ses.requests >= MaxRequests:
		return wire.CodeLimit, tooManyInUse
	case m.fence+1 >= fenceEnd:
		return wire.CodeLimit, fencesUsedUp
	}
	for _, key := range keys {
		if l := m.lock(key); l != nil && !m.isSameKind(l, limit) {
			return wire.CodeInvalid, m.kindMismatchText(l)
		}
	}
	return wire.CodeOK, ""
}

const fencesUsedUp = "all fences below 2^53 are used up"

var (
	tooManyInUse   = fmt.Sprintf("%d requests of one session (MaxRequests)", MaxRequests)
	tooManyWaiters = fmt.Sprintf("%d waiters of one key (MaxWaiters)", MaxWaiters)
)

// finish removes a request in any state, releasing or cancelling it as needed. If the request
// hasn't arrived yet, finish ensures that it will be ignored when it does. The cause only matters
// when a grant is released.
func (m *machine) finish(ses *session, seq uint64, why cause) {
	var r *request
	if seq < ses.next {
		r = m.takeRequest(ses.id, seq)
	}
	if r == nil {
		if !m.tryMarkSeen(ses, seq) {
			// We couldn't record the cancellation, so the request may still arrive and be granted. Reporting
			// OutEnded would be wrong.
			m.emit(ses.id, tooManyGaps(seq))
			return
		}
	}
	m.emit(ses.id, wire.Outcome{Kind: wire.OutEnded, Seq: seq})
	if r != nil {
		if r.state == waiting && m.orderlyCancel != (wire.Origin{Session: ses.id, Seq: seq}) {
			m.countGaveUp(r.key)
		}
		ses.requests--
		m.tearDown(ses, r, why)
	}
}

// confirmRevocation applies a holder's acknowledgement that it has stopped using a revoked grant.
func (m *machine) confirmRevocation(ses *session, seq uint64) {
	if r := m.request(ses.id, seq); r != nil && r.state == granted && r.revoked {
		m.takeRequest(r.session, r.seq)
		ses.requests--
		ses.revoked--
		m.finishRevocation(ses, r, &m.releases)
	}
}

// forget applies an OpForget, which removes a request unless it is a holder or a waiter.
func (m *machine) forget(ses *session, seq uint64) {
	if seq < ses.next {
		if r := m.request(ses.id, seq); r != nil {
			if r.state == waiting {
				m.orderlyCancel = wire.Origin{Session: ses.id, Seq: seq}
			} else if r.state != granted {
				m.takeRequest(r.session, r.seq)
				ses.requests--
				m.tearDown(ses, r, byUnlock)
			}
			return
		}
	}
	// Mark seq as seen, so that a late duplicate of the request is ignored. This can fail if the
	// session has too many ranges of skipped sequence numbers (MaxGaps), but then the request itself
	// was already rejected for that reason.
	m.tryMarkSeen(ses, seq)
}

// tearDown releases r's keys or cancels its wait, depending on its state. The caller must already
// have removed r from m.requests.
func (m *machine) tearDown(ses *session, r *request, why cause) {
	switch {
	case r.state == waiting:
		m.event(evCancelled, r)
		m.cancel(r)
	case r.state == granted:
		if r.revoked {
			ses.revoked--
		}
		if why == byExpiry {
			m.drop(r, why, &m.expirations)
		} else {
			m.drop(r, why, &m.releases)
		}
	case r.state.revokes():
		m.forces.Delete(r.force())
		m.mutableLock(m.lock(r.key)).forces--
	}
}
