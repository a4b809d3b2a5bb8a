package leader

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// sessionWait is how long one Create waits for AllowSessions. The answer must arrive within
// base.ProbeTimeout, because the caller may then take the leader for failed.
const sessionWait = base.ProbeTimeout / 2

// pushLocked hands the outcomes to their sessions' sinks, one call per session and entry. Sinks
// don't block.
func (t *Term) pushLocked(outs []raftfsm.Routed) {
	if len(outs) == 0 || len(t.sinks) == 0 {
		return
	}
	bySession := make(map[uint64][]wire.Outcome, 4)
	order := make([]uint64, 0, 4)
	for len(outs) > 0 {
		id := outs[0].Session
		n := 1
		for n < len(outs) && outs[n].Session == id { // most outcomes of a session are adjacent
			n++
		}
		if t.sinks[id] != nil {
			own, known := bySession[id]
			if !known {
				order = append(order, id)
			}
			own = slices.Grow(own, n)
			for i := range n {
				own = t.appendOutcomeLocked(own, &outs[i])
			}
			bySession[id] = own
		}
		outs = outs[n:]
	}
	for _, id := range order {
		if own := bySession[id]; len(own) > 0 {
			t.sinks[id].Outcomes(id, own)
		}
	}
}

// attach routes the outcomes of session id to sink, and resends the revocations that the owner may
// have missed. The owner gets the outcomes of open requests when it resends them.
//
// attach ends the session's previous link. If another process has replayed the owner's message, the
// owner then reconnects at once and does not wait for outcomes that go elsewhere.
func (t *Term) attach(id uint64, sink wire.Sink) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if old, ok := t.sinks[id].(interface{ superseded() }); ok && t.sinks[id] != sink {
		old.superseded()
	}
	t.sinks[id] = sink
	if s := t.sessions[id]; s != nil {
		s.unsent = nil
	}
	if outs := t.View().Revoked(id); len(outs) > 0 {
		sink.Outcomes(id, outs)
	}
}

// detach removes sink, unless another sink has replaced it.
func (t *Term) detach(id uint64, sink wire.Sink) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.sinks[id] != sink {
		return
	}
	delete(t.sinks, id)
	if s := t.sessions[id]; s != nil {
		s.graceEnds = time.Now().Add(reconnectGrace)
	}
}

// submit queues a session's operations for the next entries. It blocks while q is full. submit
// handles only the reply to the proposal, and Deliver sends the outcomes. See "Why an operation has
// two answers" at wire.Link.
func (t *Term) submit(id uint64, ops []wire.Op, sink wire.Sink, q *clientQueue) {
	size := t.Replica.FSM.Size()
	wanted := size.MemoryOf(ops)
	rooms := t.leastRooms(size, wanted)
	if t.bounds.full(size) != (fullness{}) || rooms.detached.free < wanted { // the smaller room
		all := len(ops)
		ops = t.withinBounds(id, ops, sink, size, rooms)
		t.batch.skip(q, all-len(ops))
	}
	it := opsItem(id, ops, func(r raftfsm.Reply, err error) {
		if err == nil && r.Code == wire.CodeSessionEnded {
			wire.ReportEnded(sink, id)
		}
	})
	it.lastResent = t.lastResent(id, ops, q)
	it.isDurable = size.Durable
	t.batch.submit(q, it)
}

// renew extends the session at once, and answers after a barrier. The answer has a TTL of 0 if the
// session no longer exists then.
func (t *Term) renew(id, attempt uint64, sink wire.Sink) {
	t.mu.Lock()
	if s := t.sessions[id]; s != nil {
		s.last = time.Now()
		s.renewedAt = s.last
		s.renewals++
	}
	t.mu.Unlock()
	t.batch.add(item{canWait: true, done: func(_ raftfsm.Reply, err error) {
		if err != nil {
			return // this process may no longer be the leader, so it must not answer
		}
		ttl, _ := t.Replica.FSM.SessionTTL()
		if _, exists := t.Replica.FSM.Session(id); !exists {
			ttl = 0
		}
		sink.Renewed(id, attempt, ttl)
	}})
}

// Create creates a session, or reports which session has its name. If Term.Resumes is set, it
// creates none before AllowSessions, because another cluster may have replaced this one meanwhile.
func (t *Term) Create(ctx context.Context, c wire.CreateSession) (wire.SessionReply, error) {
	if !t.awaitSessions(ctx) {
		why := "the leader checks whether another cluster still holds locks"
		if d := t.Delay.Load(); d != nil {
			why = d.Reason
		}
		return wire.SessionReply{Code: wire.CodeNotOpen, Text: why}, nil
	}
	r, err := t.Propose(ctx, raftfsm.Create{CreateSession: c})
	if err != nil {
		return wire.SessionReply{}, err
	}
	reply := wire.SessionReply{Code: r.Code, Session: r.Session, Term: t.Number, Text: r.Text}
	reply.TTL, _ = t.Replica.FSM.SessionTTL()
	if r.Code == wire.CodeNameTaken {
		t.mu.Lock()
		if s := t.sessions[r.Session]; s != nil {
			reply.Renewals = s.renewals
		}
		t.mu.Unlock()
	}
	return reply, nil
}

// awaitSessions reports whether sessions may be created. It waits up to sessionWait for that.
func (t *Term) awaitSessions(ctx context.Context) bool {
	if !t.Resumes || !t.View().Open() {
		return true
	}
	timer := time.NewTimer(sessionWait)
	defer timer.Stop()
	select {
	case <-t.sessionsAllowed:
		return true
	case <-t.done: // the proposal fails
		return true
	case <-timer.C:
	case <-ctx.Done():
	}
	return false
}

// closeSession ends a session at its owner's request. It succeeds if the session has already ended.
func (t *Term) closeSession(ctx context.Context, id uint64) error {
	_, err := t.Propose(ctx, raftfsm.Close{Session: id})
	return err
}

// Delay says why a cluster that has a leader grants no locks yet. The zero Delay means that the
// cluster grants locks.
type Delay struct {
	Reason string    // for people, but wire.Outcome.ClusterWaits reads its beginning
	End    time.Time // zero while the end is not known
}

// GraceText returns why a new cluster grants no locks yet.
func (t *Term) GraceText() string {
	if d := t.Delay.Load(); d != nil {
		return d.Reason
	}
	return raftfsm.GracePeriodText
}

// explainGracePeriod puts GraceText, which says when the grace period ends, into the outcomes. The
// state machine writes only the placeholder raftfsm.GracePeriodText, because it has no clock.
func (t *Term) explainGracePeriod(outs []raftfsm.Routed) {
	if t.Delay.Load() == nil {
		return
	}
	for i := range outs {
		o := &outs[i].Outcome
		o.Text = strings.Replace(o.Text, raftfsm.GracePeriodText, t.GraceText(), 1)
	}
}

// AllowSessions lets Create proceed in a cluster that resumes.
func (t *Term) AllowSessions() { t.allowOnce.Do(func() { close(t.sessionsAllowed) }) }
