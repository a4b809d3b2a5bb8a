package raftfsm

import (
	"fmt"
	"strconv"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// This file builds the outcomes sent to sessions and the events sent to watchers.

// emit adds an outcome for a session to the result.
func (m *machine) emit(session uint64, o wire.Outcome) {
	m.res.Outcomes = append(m.res.Outcomes, Routed{Session: session, Outcome: o})
}

// emitState emits the outcomes that describe r's current state.
func (m *machine) emitState(r *request) {
	switch r.state {
	case granted:
		o := wire.Outcome{Kind: wire.OutGranted, Seq: r.seq, Fence: r.fence, Since: r.since}
		if r.extras != nil && r.extras.adopted {
			o.Kind = wire.OutAdopted
			o.Grant = r.grant()
		}
		m.emit(r.session, o)
		if r.revoked {
			m.emit(r.session, revocation(r))
		}
	case failed:
		m.emit(r.session, wire.Outcome{Kind: wire.OutFailed, Seq: r.seq, Code: r.code, Text: r.text()})
	case settled:
		m.emit(r.session, wire.Outcome{Kind: wire.OutSettled, Seq: r.seq})
	case waiting:
		// The exact queue position would be too slow to compute, so report an upper bound.
		m.emit(r.session, m.queued(r, "up to "))
	}
}

func revocation(r *request) wire.Outcome {
	return wire.Outcome{Kind: wire.OutRevoked, Seq: r.seq, Fence: r.fence, Since: r.since, Code: r.code}
}

// grant returns the description of r that is sent to the session adopting it.
func (r *request) grant() *wire.Grant {
	return &wire.Grant{Keys: r.keys(), Mode: r.mode, Limit: r.extras.limit, Weight: r.weight, TTL: r.extras.ttl}
}

// GracePeriodText is the outcome message for requests that wait or fail because of the grace
// period. The leader appends details, since only it knows how much of the period is left.
const GracePeriodText = wire.GracePeriodText

// whyNotFree returns a human-readable explanation of why r can't acquire l right now. l is nil for
// an idle key, and a nil r is treated as an exclusive request.
func (m *machine) whyNotFree(l *lock, r *request) string {
	if !m.granting() || l == nil {
		return GracePeriodText
	}
	p := m.text[:0]
	if r != nil && r.isMultiKey() {
		p = appendQuote(p, l.key)
		p = append(p, ": "...)
	}
	h := m.firstHolder(l)
	p = m.appendHolder(p, l, h)
	if h != nil {
		p = append(p, " since "...)
		p = time.UnixMicro(h.since).UTC().AppendFormat(p, time.RFC3339)
	}
	p = append(p, ", "...)
	p = strconv.AppendUint(p, uint64(l.waiters), 10)
	m.text = append(p, " waiting"...)
	return string(m.text)
}

// noteBlocker adds to o what keeps l busy: the process that owns its oldest grant, or the expiry of
// that grant if it is detached, or else that of its oldest cooldown. l is nil for an idle key.
func (m *machine) noteBlocker(o *wire.Outcome, l *lock) {
	if !m.granting() || l == nil {
		return
	}
	m.eachHolder(l, func(h *request) bool {
		switch {
		case h.state == cooling:
			o.Expiry = &wire.Expiry{Left: h.extras.timer.left(m.elapsed)}
		case h.isDetached():
			o.Expiry = &wire.Expiry{Left: h.extras.timer.left(m.elapsed), Acquirer: m.acquirer(h)}
		default:
			o.Holder = m.member(h.session)
		}
		return false
	})
}

// appendHolder appends a description of l's holders to p. h is the oldest holder, or nil.
//
// The words before the holder's name are part of the protocol and must not change: package session
// parses the name out of the message when an outcome has no Holder.
func (m *machine) appendHolder(p []byte, l *lock, h *request) []byte {
	switch {
	case h != nil:
	case l.holders > 0:
		return append(p, "in cooldown after a holder was lost"...)
	default:
		return append(p, "kept for older requests"...)
	}
	if h.isDetached() {
		p = append(p, "held detached"...)
	} else {
		p = append(p, wire.HeldByText...)
		p = appendQuote(p, m.member(h.session))
	}
	p = append(p, " (fence "...)
	p = strconv.AppendUint(p, h.fence, 10)
	if h.extras != nil && h.extras.where != "" {
		p = append(p, ", taken at "...)
		p = append(p, h.extras.site()...)
	}
	p = append(p, ')')
	if l.holders > 1 {
		p = append(p, " and "...)
		p = strconv.AppendUint(p, uint64(l.holders-1), 10)
		p = append(p, " more"...)
	}
	return p
}

// queued returns the OutQueued outcome that tells waiter r which holder it is waiting for. The
// message counts all other waiters as being ahead of r. The bound argument is printed before that
// count: "up to " if the count is only an upper bound, and "" if it is exact.
func (m *machine) queued(r *request, bound string) wire.Outcome {
	o := wire.Outcome{Kind: wire.OutQueued, Seq: r.seq}
	l := m.lock(r.key)
	m.noteBlocker(&o, l)
	p := m.text[:0]
	if r.isMultiKey() {
		p = appendQuote(p, l.key)
		p = append(p, ": "...)
	}
	h := m.firstHolder(l)
	if h != nil {
		o.Fence, o.Since = h.fence, h.since
	}
	if m.granting() {
		p = m.appendHolder(p, l, h)
		p = append(p, ", "...)
		p = append(p, bound...)
		p = strconv.AppendUint(p, uint64(l.waiters-1), 10)
		p = append(p, " ahead in the queue"...)
	} else {
		o.Code = wire.CodeNotOpen
		p = append(p, GracePeriodText...)
	}
	m.text = p
	o.Text = string(p[:min(len(p), wire.MaxText)])
	return o
}

// appendQuote is strconv.AppendQuote with a fast path for strings that need no escaping.
func appendQuote(p []byte, text string) []byte {
	for _, c := range []byte(text) {
		printable := c >= ' ' && c <= '~'
		if !printable || c == '"' || c == '\\' {
			return strconv.AppendQuote(p, text)
		}
	}
	p = append(p, '"')
	p = append(p, text...)
	return append(p, '"')
}

func tooManyRequests(seq uint64) wire.Outcome {
	return wire.Outcome{
		Kind: wire.OutFailed, Seq: seq, Code: wire.CodeLimit,
		Text: fmt.Sprintf("%d requests of one session (twice MaxRequests)", 2*MaxRequests),
	}
}

func tooManyGaps(seq uint64) wire.Outcome {
	return wire.Outcome{
		Kind: wire.OutFailed, Seq: seq, Code: wire.CodeLimit,
		Text: fmt.Sprintf("%d gaps in the sequence numbers of one session (MaxGaps)", MaxGaps),
	}
}

// event records an event for each of r's keys, if events are enabled.
func (m *machine) event(t EventType, r *request) {
	if m.watched {
		for _, key := range r.keys() {
			m.eventAt(t, key, r)
		}
	}
}

func (m *machine) eventAt(t EventType, key string, r *request) {
	member := m.member(r.session)
	if r.isDetached() {
		member = ""
	}
	fence := r.fence
	if r.state == waiting {
		fence = 0 // a waiter has no token, and reuses r.fence as a starvation counter
	}
	m.res.Events = append(m.res.Events, Event{Type: t, Key: key, Member: member, Fence: fence})
}
