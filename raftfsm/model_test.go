package raftfsm

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// model is a naive reference implementation of the lock table. It uses maps, slices and full scans,
// and no indexes. Its result for each entry must equal the machine's result exactly. Only for a
// deadlock does the model take the reply and the text from the machine, after it has checked that a
// cycle exists.
type model struct {
	term, index uint64
	version     uint64
	wall        int64
	gracePeriod bool
	fence       uint64
	lastSession uint64
	dead        []wire.UUID
	bound       map[wire.UUID]string
	sessions    map[uint64]*modelSession
	queue       []*modelRequest // waiters, oldest first
	dirty       []string        // keys that may have become free
	revokers    []*modelRequest // revoking requests, oldest first
	held        []*modelRequest // grants and cooldowns, by fence
	res, got    *Result

	grants, releases, expirations uint64
}

type modelSession struct {
	owner    wire.CreateSession
	renewed  uint64
	seen     map[uint64]bool
	requests map[uint64]*modelRequest
}

type modelRequest struct {
	session, seq    uint64 // session is 0 for noSession
	options         wire.RequestOptions
	at              string // the key in whose queue the request waits
	moves           uint64 // how often the request has moved or was overtaken
	due             bool
	state           string // the name of a requestState, or "over" for an ended grant
	fence           uint64
	since           int64
	revoked         bool
	code            wire.Code
	failure         wire.Outcome
	ends            []*modelRequest // the grants that a revoking request waits for
	adopted         bool
	firstFence      uint64 // the token in the handle, if the grant has got another
	origin          wire.Origin
	nonce           wire.UUID
	left            int64
	armed, revision uint64
	byHandle        bool
}

func newModel(gracePeriod bool, fence uint64) *model {
	return &model{gracePeriod: gracePeriod, fence: fence, sessions: map[uint64]*modelSession{}, bound: map[wire.UUID]string{}}
}

// apply returns the model's result for e. got is the machine's result.
func (m *model) apply(index, term uint64, e Entry, got *Result) *Result {
	m.index = index
	m.term = term
	m.wall = e.Wall
	m.got = got
	m.version = max(m.version, e.Version)
	m.res = &Result{Index: index, Term: term}
	for _, c := range e.Commands {
		m.res.Replies = append(m.res.Replies, m.command(c))
	}
	m.serveDirty()
	return m.res
}

func (m *model) command(c Command) Reply {
	switch c := c.(type) {
	case Ops:
		ses := m.sessions[c.Session]
		if ses == nil {
			return Reply{Code: wire.CodeSessionEnded}
		}
		for _, o := range c.Ops {
			m.op(c.Session, ses, o)
		}
	case Create:
		return m.create(c.CreateSession)
	case Close:
		if m.sessions[c.Session] == nil {
			return Reply{Code: wire.CodeSessionEnded}
		}
		m.endSession(c.Session, "taken", &m.releases)
	case Expire:
		if ses := m.sessions[c.Session]; ses == nil || c.Term != m.term || c.Seen != ses.renewed {
			return Reply{Code: wire.CodeStale}
		}
		m.endSession(c.Session, "expired", &m.expirations)
	case EndGracePeriod:
		if !m.gracePeriod || c.Term != m.term {
			return Reply{Code: wire.CodeStale}
		}
		m.gracePeriod = false
		m.dirty = append(m.inUse(), m.dirty...)
	case UpdateTimers:
		if c.Term != m.term {
			return Reply{Code: wire.CodeStale}
		}
		for _, t := range c.Timers {
			m.updateTimer(t)
		}
	case PassTime:
		if c.Term != m.term {
			return Reply{Code: wire.CodeStale}
		}
		for _, r := range m.held {
			if r.armed != 0 {
				r.left = max(1, r.left-c.Elapsed)
			}
		}
	case Extend:
		return m.extend(c)
	case RejectDeadlock:
		return m.rejectDeadlock(c)
	case EndDue:
		ses := m.sessions[c.Session]
		if ses == nil || ses.requests[c.Seq] == nil || !ses.requests[c.Seq].due || ses.requests[c.Seq].moves != c.Moves {
			return Reply{Code: wire.CodeStale}
		}
		m.endPrivilege(ses.requests[c.Seq])
	case Bind:
		switch name := m.bound[c.Server]; name {
		case "":
			m.bound[c.Server] = c.Name
		case c.Name:
		default:
			return Reply{Code: wire.CodeHeld, Text: fmt.Sprintf("server %v is bound to the name %q", c.Server, name)}
		}
	case Unbind:
		if m.bound[c.Server] == "" || c.Term != m.term {
			return Reply{Code: wire.CodeStale}
		}
		delete(m.bound, c.Server)
	}
	return Reply{}
}

func (m *model) emit(session uint64, o wire.Outcome) {
	m.res.Outcomes = append(m.res.Outcomes, Routed{session, o})
}

func (m *model) op(id uint64, ses *modelSession, o wire.Op) {
	r := ses.requests[o.Seq]
	fresh := !ses.seen[o.Seq]
	switch o.Kind {
	case wire.OpAcquire, wire.OpForce, wire.OpRequest, wire.OpRelease, wire.OpAdopt:
		ses.seen[o.Seq] = true
		if !fresh {
			if r != nil {
				m.emitState(r)
			}
			return
		}
		r = &modelRequest{session: id, seq: o.Seq, since: m.wall}
		ses.requests[o.Seq] = r
		switch o.Kind {
		case wire.OpAcquire:
			m.ask(r, wire.RequestOptions{Keys: []string{o.Key}}, o.Try)
		case wire.OpRequest:
			m.ask(r, *o.Options, o.Try)
		case wire.OpForce:
			m.force(r, o.Key, o.Options)
		default:
			m.byHandle(r, o)
		}
	case wire.OpFinish, wire.OpExpire:
		ses.seen[o.Seq] = true
		m.emit(id, wire.Outcome{Kind: wire.OutEnded, Seq: o.Seq})
		switch {
		case r == nil:
		case r.state != "granted":
			m.remove(r)
		case o.Kind == wire.OpExpire:
			m.end(r, "expired", &m.expirations)
		default:
			m.end(r, "released", &m.releases)
		}
	case wire.OpReturn:
		if g := m.grantOfHandle(o.Options.Handle); g != nil && !g.adopted {
			m.withdraw(g, "released", &m.releases)
		}
		m.op(id, ses, wire.Op{Kind: wire.OpFinish, Seq: o.Seq})
	case wire.OpConfirm:
		if r != nil && r.state == "granted" && r.revoked {
			m.finishRevocation(r, &m.releases)
		}
	case wire.OpForget:
		if fresh {
			ses.seen[o.Seq] = true
		} else if r != nil && r.state != "waiting" && r.state != "granted" {
			m.remove(r)
		}
	case wire.OpSetTimeLimit:
		if r == nil || r.state != "granted" {
			m.emit(id, wire.Outcome{Kind: wire.OutEnded, Seq: o.Seq})
			return
		}
		if o.Options.Revision > r.revision {
			r.revision = o.Options.Revision
			m.arm(r, o.Options.Time)
		}
		m.emit(id, wire.Outcome{Kind: wire.OutUpdated, Seq: o.Seq, Fence: r.revision})
	case wire.OpDowngrade:
		if r == nil || r.state != "granted" || r.options.Mode == wire.Units {
			m.emit(id, wire.Outcome{Kind: wire.OutEnded, Seq: o.Seq})
			return
		}
		if r.options.Mode != wire.Shared {
			r.options.Mode = wire.Shared
			m.dirty = append(m.dirty, r.options.Keys...)
		}
		m.emit(id, wire.Outcome{Kind: wire.OutUpdated, Seq: o.Seq})
	}
}

func (m *model) ask(r *modelRequest, a wire.RequestOptions, try bool) {
	for _, key := range a.Keys {
		m.serve(key)
	}
	r.options = a
	for _, key := range a.Keys {
		limit, used := m.limit(key)
		limitsMix := m.version >= LimitsVersion && limit > 0 && a.Limit > 0
		if !used || limit == a.Limit || limitsMix {
			continue
		}
		if limit == 0 {
			m.fail(r, wire.CodeInvalid, fmt.Sprintf("%q is in use as a lock, not as a semaphore; use another key, or the same kind everywhere", key))
		} else if m.version >= LimitsVersion {
			m.fail(r, wire.CodeInvalid, fmt.Sprintf("%q is in use as a semaphore (Limit); use another key, or the same kind everywhere", key))
		} else {
			m.fail(r, wire.CodeInvalid, fmt.Sprintf("%q is in use as a semaphore of %d units (Limit); use another key, or the same Limit everywhere", key, limit))
		}
		return
	}
	if r.options.Under >= r.seq {
		r.options.Under = 0
	}
	blocked := m.blockedAt(r, len(m.queue))
	if blocked == "" && !m.gracePeriod {
		m.countOvertakes(r, len(m.queue))
		m.grant(r)
		return
	}
	if blocked == "" {
		blocked = a.Keys[0]
	}
	if try {
		m.fail(r, wire.CodeHeld, m.whyNot(r, blocked))
		m.res.Outcomes[len(m.res.Outcomes)-1].Holder = m.holderName(blocked)
		return
	}
	for _, g := range m.parents(r) {
		for _, key := range a.Keys {
			if slices.Contains(g.options.Keys, key) && g.options.Mode == wire.Exclusive {
				m.fail(r, wire.CodeDeadlock, fmt.Sprintf("its own context holds %q (fence %d)", key, g.fence))
				return
			}
		}
	}
	r.state = "waiting"
	r.at = blocked
	m.queue = append(m.queue, r)
	m.emit(r.session, m.queued(r, ""))
}

func (m *model) grant(r *modelRequest) {
	m.fence++
	m.grants++
	r.state = "granted"
	r.fence = m.fence
	r.since = m.wall
	m.held = append(m.held, r)
	m.emitState(r)
}

// parents returns the grants under which r was made, the innermost first.
func (m *model) parents(r *modelRequest) (all []*modelRequest) {
	for r.options.Under != 0 {
		r = m.sessions[r.session].requests[r.options.Under]
		if r == nil || r.state != "granted" {
			break
		}
		all = append(all, r)
	}
	return all
}

func (m *model) force(r *modelRequest, key string, only *wire.RequestOptions) {
	for _, g := range m.holders(key) {
		if g.state == "granted" {
			r.ends = append(r.ends, g)
		}
	}
	if len(r.ends) == 0 {
		m.fail(r, wire.CodeNotHeld, "nobody holds it")
		return
	}
	if only != nil {
		i := slices.IndexFunc(r.ends, func(g *modelRequest) bool { return g.fence == only.Fence })
		if i < 0 {
			m.fail(r, wire.CodeHeld, "its grant has another fence")
			return
		}
		m.revoke(r.ends[i], wire.CodeForced)
		r.state = "settled"
		m.emitState(r)
		return
	}
	r.state = "forcing"
	r.options.Keys = []string{key}
	m.revokers = append(m.revokers, r)
	for _, g := range r.ends {
		m.revoke(g, wire.CodeForced)
	}
}

func (m *model) byHandle(r *modelRequest, o wire.Op) {
	adopt := o.Kind == wire.OpAdopt
	g := m.grantOfHandle(o.Options.Handle)
	if g == nil || adopt && g.revoked && g.code != wire.CodeMoved {
		m.fail(r, wire.CodeNotHeld, handleGone)
		return
	}
	r.ends = []*modelRequest{g}
	r.options.Keys = g.options.Keys[:1]
	m.revokers = append(m.revokers, r)
	if adopt {
		r.state = "adopting"
		m.revoke(g, wire.CodeMoved)
	} else {
		r.state = "releasing"
		m.revoke(g, wire.CodeUnlocked)
	}
}

// grantOfHandle returns the grant that h names, or nil.
func (m *model) grantOfHandle(h wire.Handle) *modelRequest {
	for _, g := range m.held {
		nonce := g.nonce
		if g.origin.IsZero() && g.session != 0 {
			nonce = m.sessions[g.session].owner.Nonce
		}
		if g.state == "granted" && h == wire.NewHandle(nonce, g.from(), cmp.Or(g.firstFence, g.fence)) {
			return g
		}
	}
	return nil
}

func (r *modelRequest) from() wire.Origin {
	if r.origin.IsZero() {
		return wire.Origin{Session: r.session, Seq: r.seq}
	}
	return r.origin
}

func (m *model) revoke(g *modelRequest, code wire.Code) {
	if g.revoked {
		if g.code == wire.CodeMoved {
			g.code = code
		}
		return
	}
	g.revoked, g.code = true, code
	if g.session == 0 {
		m.finishRevocation(g, &m.releases)
		return
	}
	m.emit(g.session, m.revocation(g))
}

// finishRevocation ends or moves the revoked grant g after its holder has released it.
func (m *model) finishRevocation(g *modelRequest, count *uint64) {
	switch g.code {
	case wire.CodeForced:
		m.end(g, "forced", count)
	case wire.CodeUnlocked:
		m.end(g, "taken", count)
	case wire.CodeExpired:
		m.end(g, "expired", &m.expirations)
	default:
		for _, w := range m.revokers {
			if w.state == "adopting" && w.ends[0] == g {
				m.move(g, w)
				return
			}
		}
		if g.armed > 0 {
			m.detach(g)
			return
		}
		m.end(g, "taken", count)
	}
}

// detach leaves g without a session.
func (m *model) detach(g *modelRequest) {
	ses := m.sessions[g.session]
	if g.origin.IsZero() {
		g.origin, g.nonce = g.from(), ses.owner.Nonce
	}
	delete(ses.requests, g.seq)
	g.session = 0
	g.options.Under = 0
	g.revoked = false
	g.code = 0
}

func (m *model) move(g, w *modelRequest) {
	if g.session != 0 {
		if g.origin.IsZero() {
			g.origin, g.nonce = g.from(), m.sessions[g.session].owner.Nonce
		}
		delete(m.sessions[g.session].requests, g.seq)
	}
	m.disarm(g)
	m.remove(w)
	g.session = w.session
	g.seq = w.seq
	g.adopted = true
	g.revoked = false
	g.code = 0
	g.options.Under = 0
	g.revision = 0
	m.sessions[g.session].requests[g.seq] = g
	if m.version >= StandInVersion {
		m.fence++
		g.firstFence, g.fence = cmp.Or(g.firstFence, g.fence), m.fence
		m.held = append(slices.DeleteFunc(m.held, func(h *modelRequest) bool { return h == g }), g)
	}
	m.emitState(g)
	if slices.ContainsFunc(m.revokers, func(w *modelRequest) bool { return w.state == "adopting" && w.ends[0] == g }) {
		m.revoke(g, wire.CodeMoved)
	}
}

func (m *model) fail(r *modelRequest, code wire.Code, text string) {
	r.state = "failed"
	r.failure = wire.Outcome{Kind: wire.OutFailed, Seq: r.seq, Code: code, Text: text}
	m.emitState(r)
}

func (m *model) revocation(r *modelRequest) wire.Outcome {
	return wire.Outcome{Kind: wire.OutRevoked, Seq: r.seq, Fence: r.fence, Since: r.since, Code: r.code}
}

func (m *model) emitState(r *modelRequest) {
	switch r.state {
	case "granted":
		o := wire.Outcome{Kind: wire.OutGranted, Seq: r.seq, Fence: r.fence, Since: r.since}
		if r.adopted {
			o.Kind = wire.OutAdopted
			o.Grant = &wire.Grant{Keys: r.options.Keys, Mode: r.options.Mode, Limit: r.options.Limit, Weight: r.options.Weight, TTL: r.options.TTL}
		}
		m.emit(r.session, o)
		if r.revoked {
			m.emit(r.session, m.revocation(r))
		}
	case "failed":
		m.emit(r.session, r.failure)
	case "settled":
		m.emit(r.session, wire.Outcome{Kind: wire.OutSettled, Seq: r.seq})
	case "waiting":
		m.emit(r.session, m.queued(r, "up to "))
	}
}

// remove deletes r from all collections.
func (m *model) remove(r *modelRequest) {
	same := func(o *modelRequest) bool { return o == r }
	if r.state == "waiting" {
		m.endPrivilege(r)
		m.dirty = append(m.dirty, r.at)
	} else if r.state == "granted" || r.state == "cooling" {
		m.dirty = append(m.dirty, r.options.Keys...)
	}
	m.queue = slices.DeleteFunc(m.queue, same)
	m.revokers = slices.DeleteFunc(m.revokers, same)
	m.held = slices.DeleteFunc(m.held, same)
	if ses := m.sessions[r.session]; ses != nil {
		delete(ses.requests, r.seq)
	}
}

// end ends a grant. why is "released" if the holder unlocked it; other causes start the cooldown.
func (m *model) end(g *modelRequest, why string, count *uint64) {
	*count++
	if g.revoked {
		m.res.Revoked = append(m.res.Revoked, g.fence)
	}
	m.disarm(g)
	m.remove(g)
	if why != "released" && g.options.Cooldown > 0 {
		c := &modelRequest{options: g.options, state: "cooling", fence: g.fence}
		m.held = append(m.held, c)
		slices.SortFunc(m.held, func(a, b *modelRequest) int { return cmp.Compare(a.fence, b.fence) })
		m.arm(c, g.options.Cooldown)
	}
	g.state = "over"
	for _, key := range g.options.Keys { // answer the revoking requests
		for _, w := range slices.Clone(m.revokers) {
			over := func(g *modelRequest) bool { return g.state == "over" }
			if w.options.Keys[0] != key || slices.ContainsFunc(w.ends, func(g *modelRequest) bool { return !over(g) }) {
				continue
			}
			m.revokers = slices.DeleteFunc(m.revokers, func(o *modelRequest) bool { return o == w })
			if w.state == "adopting" {
				m.fail(w, wire.CodeNotHeld, handleGone)
				continue
			}
			w.state = "settled"
			m.emitState(w)
		}
	}
}

func (m *model) arm(r *modelRequest, left int64) {
	r.left, r.armed = left, m.index
	r.byHandle = false
	m.res.Armed = append(m.res.Armed, Timer{Key: r.options.Keys[0], Fence: r.fence, Armed: m.index, Left: left, Keys: len(r.options.Keys)})
}

func (m *model) extend(c Extend) Reply {
	g := m.grantOfHandle(c.Handle)
	switch {
	case m.version < ExtendVersion:
		return Reply{Code: wire.CodeInvalid}
	case g == nil || g.revoked:
		return Reply{Code: wire.CodeNotHeld}
	case g.armed == 0:
		return Reply{Code: wire.CodeInvalid}
	}
	m.arm(g, c.Time)
	g.byHandle = true
	return Reply{}
}

func (m *model) disarm(r *modelRequest) {
	if r.armed != 0 {
		m.res.Disarmed = append(m.res.Disarmed, r.fence)
		r.armed, r.left = 0, 0
	}
}

func (m *model) updateTimer(t Timer) {
	for _, r := range slices.Clone(m.held) {
		switch {
		case r.fence != t.Fence || r.options.Keys[0] != t.Key || r.armed == 0 || r.armed != t.Armed:
		case t.Left > 0:
			r.left = min(r.left, t.Left)
		case r.state == "cooling":
			m.disarm(r)
			m.remove(r)
		case r.byHandle:
			m.revoke(r, wire.CodeExpired)
		default:
			m.withdraw(r, "expired", &m.expirations)
		}
	}
}

// withdraw ends a grant and tells its session.
func (m *model) withdraw(r *modelRequest, why string, count *uint64) {
	if r.session != 0 {
		m.emit(r.session, wire.Outcome{Kind: wire.OutEnded, Seq: r.seq})
	}
	m.end(r, why, count)
}

// Queries about one key.

func (m *model) holders(key string) (all []*modelRequest) {
	for _, r := range m.held {
		if slices.Contains(r.options.Keys, key) {
			all = append(all, r)
		}
	}
	return all
}

// waiters returns the requests in the queue of key.
func (m *model) waiters(key string) (all []*modelRequest) {
	for _, r := range m.queue {
		if r.at == key {
			all = append(all, r)
		}
	}
	return all
}

// requestsNaming returns the waiters that name key, in any queue.
func (m *model) requestsNaming(key string) (all []*modelRequest) {
	for _, r := range m.queue {
		if slices.Contains(r.options.Keys, key) {
			all = append(all, r)
		}
	}
	return all
}

func (m *model) limit(key string) (limit uint32, used bool) {
	for _, h := range slices.Backward(m.holders(key)) {
		if h.state != "cooling" {
			return h.options.Limit, true
		}
	}
	for _, r := range append(m.holders(key), m.requestsNaming(key)...) {
		return r.options.Limit, true
	}
	return 0, false
}

func (m *model) fitsAt(key string, r *modelRequest) bool {
	used := r.options.Weight
	for _, h := range m.holders(key) {
		if !share(h, r) && r.options.Mode != wire.Units {
			return false
		}
		used += h.options.Weight
	}
	return used <= r.options.Limit
}

func share(a, b *modelRequest) bool {
	return a.options.Mode == wire.Shared && b.options.Mode == wire.Shared
}

// blockedAt returns the first key that is unavailable to r. position is the index of r in m.queue.
func (m *model) blockedAt(r *modelRequest, position int) string {
	for _, key := range r.options.Keys {
		older := slices.ContainsFunc(m.queue[:position], func(w *modelRequest) bool { return w.at == key && len(w.options.Keys) == 1 })
		if older || !m.fitsAt(key, r) || m.isReserved(key, r, position) {
			return key
		}
	}
	return ""
}

// isReserved reports whether an older due request names key and does not wait for a parent of r.
func (m *model) isReserved(key string, r *modelRequest, position int) bool {
	for _, d := range m.queue[:position] {
		if d.due && slices.Contains(d.options.Keys, key) {
			return !slices.ContainsFunc(m.parents(r), func(g *modelRequest) bool {
				return slices.ContainsFunc(g.options.Keys, func(key string) bool { return slices.Contains(d.options.Keys, key) })
			})
		}
	}
	return false
}

func (m *model) countMove(r *modelRequest) {
	if r.due {
		return
	}
	r.moves++
	if r.moves%modelMovesToDue == 0 {
		r.due = true
		m.dirty = append(m.dirty, r.options.Keys...)
	}
}

const modelMovesToDue = 2

func (m *model) endPrivilege(r *modelRequest) {
	if r.due {
		r.due = false
		m.dirty = append(m.dirty, r.options.Keys...)
	}
}

// countOvertakes counts a move for the oldest multi-key waiter that r overtakes at each key.
// position is the index of r in m.queue.
func (m *model) countOvertakes(r *modelRequest, position int) {
	for _, key := range r.options.Keys {
		for _, w := range m.queue[:position] {
			if w.at == key && len(w.options.Keys) > 1 {
				m.countMove(w)
				break
			}
		}
	}
}

func (m *model) serveDirty() {
	for i := 0; i < len(m.dirty); i++ {
		m.serve(m.dirty[i])
	}
	m.dirty = nil
}

// serve grants key to its waiters in order.
func (m *model) serve(key string) {
	for !m.gracePeriod {
		var r *modelRequest
		position := 0
		for i, w := range m.queue {
			if w.at != key {
				continue
			}
			if m.fitsAt(key, w) && !m.isReserved(key, w, i) {
				r, position = w, i
				break
			}
			if len(w.options.Keys) == 1 {
				return
			}
		}
		if r == nil {
			return
		}
		r.at = ""
		if r.at = m.blockedAt(r, position); r.at != "" {
			m.countMove(r)
			continue
		}
		m.endPrivilege(r)
		m.countOvertakes(r, position)
		m.queue = slices.DeleteFunc(m.queue, func(o *modelRequest) bool { return o == r })
		m.grant(r)
	}
}

// rejectDeadlock checks that a cycle exists, and copies the text from the machine's result.
func (m *model) rejectDeadlock(c RejectDeadlock) Reply {
	reply := m.got.Replies[len(m.res.Replies)]
	if reply.Code != wire.CodeOK {
		return reply
	}
	l := c.Links[0]
	r := m.sessions[l.Session].requests[l.Seq]
	if !m.isStuck(r) {
		return Reply{Code: wire.CodeStale, Text: "the model sees no cycle"}
	}
	text := m.got.Outcomes[len(m.res.Outcomes)].Text
	m.endPrivilege(r)
	m.queue = slices.DeleteFunc(m.queue, func(o *modelRequest) bool { return o == r })
	m.dirty = append(m.dirty, r.at)
	m.fail(r, wire.CodeDeadlock, text)
	return reply
}

// waitsFor returns the waiters that must finish before r can be granted.
func (m *model) waitsFor(r *modelRequest) (all []*modelRequest) {
	for _, key := range r.options.Keys {
		for _, h := range m.holders(key) {
			needed := needs(r, h)
			for _, first := range m.waiters(key) {
				if r.at != key || needed || first == r {
					break
				}
				if len(first.options.Keys) == 1 { // a single-key request is never overtaken
					needed = needs(first, h)
					break
				}
			}
			if h.state != "granted" || h.revoked || h.session == 0 || !needed {
				continue
			}
			for _, w := range m.queue {
				if slices.Contains(m.parents(w), h) {
					all = append(all, w)
				}
			}
		}
	}
	return all
}

// needs reports whether h alone blocks r.
func needs(r, h *modelRequest) bool {
	if r.options.Mode == wire.Units {
		return h.options.Weight+r.options.Weight > r.options.Limit
	}
	return !share(h, r)
}

// isStuck reports whether r waits for itself, directly or indirectly.
func (m *model) isStuck(r *modelRequest) bool {
	seen := map[*modelRequest]bool{}
	todo := []*modelRequest{r}
	for len(todo) > 0 {
		w := todo[0]
		todo = todo[1:]
		for _, next := range m.waitsFor(w) {
			if next == r {
				return true
			}
			if !seen[next] {
				seen[next] = true
				todo = append(todo, next)
			}
		}
	}
	return false
}

// Texts of outcomes.

func (m *model) holderText(key string) (string, *modelRequest) {
	all := m.holders(key)
	var first *modelRequest
	for _, h := range all {
		if h.state == "granted" {
			first = h
			break
		}
	}
	if first == nil && len(all) > 0 {
		return "in cooldown after a holder was lost", nil
	}
	if first == nil {
		return "kept for older requests", nil
	}
	text := "held detached"
	if first.armed == 0 {
		text = fmt.Sprintf("held by %q", m.sessions[first.session].owner.Name)
	}
	text += fmt.Sprintf(" (fence %d", first.fence)
	if first.options.Where != "" {
		text += ", taken at " + first.options.Where
	}
	text += ")"
	if len(all) > 1 {
		text += fmt.Sprintf(" and %d more", len(all)-1)
	}
	return text, first
}

func (m *model) holderName(key string) string {
	if _, h := m.holderText(key); !m.gracePeriod && h != nil && h.armed == 0 {
		return m.sessions[h.session].owner.Name
	}
	return ""
}

func (m *model) whyNot(r *modelRequest, key string) string {
	if m.gracePeriod {
		return GracePeriodText
	}
	text, h := m.holderText(key)
	if h != nil {
		text += " since " + time.UnixMicro(h.since).UTC().Format(time.RFC3339)
	}
	text += fmt.Sprintf(", %d waiting", len(m.waiters(key)))
	if len(r.options.Keys) > 1 {
		return fmt.Sprintf("%q: %s", key, text)
	}
	return text
}

func (m *model) queued(r *modelRequest, bound string) wire.Outcome {
	key := r.at
	o := wire.Outcome{Kind: wire.OutQueued, Seq: r.seq}
	text, h := m.holderText(key)
	if h != nil {
		o.Fence, o.Since = h.fence, h.since
	}
	text += fmt.Sprintf(", %s%d ahead in the queue", bound, len(m.waiters(key))-1)
	if m.gracePeriod {
		o.Code = wire.CodeNotOpen
		text = GracePeriodText
	}
	if len(r.options.Keys) > 1 {
		text = fmt.Sprintf("%q: %s", key, text)
	}
	o.Text = text
	o.Holder = m.holderName(key)
	return o
}

// Sessions.

func (m *model) named(name string) (uint64, *modelSession) {
	for id, ses := range m.sessions {
		if ses.owner.Name == name {
			return id, ses
		}
	}
	return 0, nil
}

func (m *model) create(c wire.CreateSession) Reply {
	if id, ses := m.named(c.Name); ses != nil && ses.owner.Nonce == c.Nonce {
		ses.renewed = m.index
		m.res.Created = append(m.res.Created, id)
		return Reply{Session: id}
	}
	if old := m.sessions[c.Previous]; old != nil && old.owner.Instance == c.Instance {
		m.endSession(c.Previous, "expired", &m.releases)
	}
	if id, old := m.named(c.Name); old != nil {
		if old.owner.Instance == c.Instance || !c.Proof.ProvesDead(old.owner.Proof) {
			return Reply{Code: wire.CodeNameTaken, Session: id, Text: fmt.Sprintf("the session of a process named %q is still alive", c.Name)}
		}
		if old.owner.Server != c.Server {
			m.dead = append(slices.DeleteFunc(m.dead, func(u wire.UUID) bool { return u == old.owner.Server }), old.owner.Server)
		}
		m.endSession(id, "expired", &m.expirations)
	}
	m.dead = slices.DeleteFunc(m.dead, func(u wire.UUID) bool { return u == c.Server })
	m.lastSession++
	m.sessions[m.lastSession] = &modelSession{owner: c, renewed: m.index, seen: map[uint64]bool{}, requests: map[uint64]*modelRequest{}}
	m.res.Created = append(m.res.Created, m.lastSession)
	return Reply{Session: m.lastSession}
}

func (m *model) endSession(id uint64, why string, count *uint64) {
	ses := m.sessions[id]
	var all []*modelRequest
	for _, r := range ses.requests {
		all = append(all, r)
	}
	slices.SortFunc(all, func(a, b *modelRequest) int { return cmp.Compare(a.seq, b.seq) })
	for _, r := range all {
		if r.state != "granted" {
			m.remove(r)
		}
	}
	for _, r := range all {
		switch {
		case r.state != "granted":
		case r.revoked:
			m.finishRevocation(r, count)
		case r.armed > 0:
			m.detach(r)
		default:
			m.end(r, why, count)
		}
	}
	delete(m.sessions, id)
	m.res.Ended = append(m.res.Ended, id)
}

// inUse returns the keys in use, sorted.
func (m *model) inUse() []string {
	var keys []string
	for _, r := range m.held {
		keys = append(keys, r.options.Keys...)
	}
	for _, r := range m.queue {
		keys = append(keys, r.options.Keys...)
	}
	sort.Strings(keys)
	return slices.Compact(keys)
}

// dump formats the model like the function dump formats a View, without the first line.
func (m *model) dump() string {
	var out strings.Builder
	ids := make([]uint64, 0, len(m.sessions))
	for id := range m.sessions {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	for _, id := range ids {
		ses := m.sessions[id]
		revoked := 0
		for _, r := range ses.requests {
			if r.revoked && r.state == "granted" {
				revoked++
			}
		}
		fmt.Fprintf(&out, "session %d %q, renewed %d, %d requests, %d revoked\n", id, ses.owner.Name, ses.renewed, len(ses.requests), revoked)
	}
	holders, waiters := 0, 0
	for _, key := range m.inUse() {
		if len(m.holders(key))+len(m.waiters(key)) == 0 {
			continue
		}
		limit, _ := m.limit(key)
		fmt.Fprintf(&out, "key %q", key)
		for _, h := range m.holders(key) {
			if h.state == "cooling" {
				continue
			}
			holders++
			if h.session == 0 {
				fmt.Fprintf(&out, " held without a session, fence %d", h.fence)
			} else {
				name := m.sessions[h.session].owner.Name
				if h.armed > 0 {
					name = ""
				}
				fmt.Fprintf(&out, " held by %q %d/%d, fence %d", name, h.session, h.seq, h.fence)
			}
			out.WriteString(showMode(h.options.Mode, h.options.Weight, limit))
			if h.armed > 0 {
				out.WriteString(", detached")
			}
			if len(h.options.Value) > 0 {
				fmt.Fprintf(&out, ", value %q", h.options.Value)
			}
			if h.revoked {
				out.WriteString(", revoked")
			}
		}
		for _, w := range m.waiters(key) {
			waiters++
			fmt.Fprintf(&out, "; %q %d/%d waits", m.sessions[w.session].owner.Name, w.session, w.seq)
		}
		out.WriteString("\n")
	}
	for _, d := range m.dead {
		fmt.Fprintf(&out, "dead %s\n", showID(d))
	}
	bound := slices.SortedFunc(maps.Keys(m.bound), func(a, b wire.UUID) int { return bytes.Compare(a[:], b[:]) })
	for _, server := range bound {
		fmt.Fprintf(&out, "server %s is %q\n", showID(server), m.bound[server])
	}
	fmt.Fprintf(&out, "%d keys, %d holders, %d waiters, %d sessions; %d grants, %d releases, %d expirations, fence %d\n",
		len(m.inUse()), holders, waiters, len(m.sessions), m.grants, m.releases, m.expirations, m.fence)
	return out.String()
}
