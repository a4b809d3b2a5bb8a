package leader

import (
	"context"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// sessionWait is how long Create waits for AllowSessions. The reply has to arrive within
// base.ProbeTimeout, or the caller may conclude that the leader has failed.
const sessionWait = base.ProbeTimeout / 2

// attach routes session id's outcomes to sink, and resends any revocations that the owner may have
// missed. The owner recovers the outcomes of its outstanding requests by resending them.
//
// attach also closes the session's previous link. That way, if another process replays the owner's
// attach message, the owner reconnects immediately instead of waiting for outcomes that are going
// elsewhere.
func (t *Term) attach(id uint64, sink wire.Sink) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sessions.attach(id, sink)
	if outs := t.View().Revoked(id); len(outs) > 0 {
		sink.Outcomes(id, outs)
	}
}

// detach removes sink, unless another sink has replaced it.
func (t *Term) detach(id uint64, sink wire.Sink) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sessions.detach(id, sink)
}

// submit queues a session's operations for upcoming log entries, blocking while q is full. It uses
// the proposal's reply only to report that the session no longer exists. The outcomes of the
// individual requests are sent by Deliver as each entry is applied.
func (t *Term) submit(id uint64, ops []wire.Op, sink wire.Sink, q *clientQueue) {
	size := t.Replica.FSM.Size()
	if kept, isFiltered := t.admission.admit(id, ops, sink, size); isFiltered {
		t.batch.skip(q, len(ops)-len(kept))
		ops = kept
	}
	it := opsItem(id, ops, func(r raftfsm.Reply, err error) {
		if err == nil && r.Code == wire.CodeSessionEnded {
			wire.ReportEnded(sink, id)
		}
	})
	it.lastResent = t.admission.lastResent(id, ops, q)
	it.isDurable = size.Durable
	t.batch.submit(q, it)
}

// renew restarts the session's TTL immediately, and acknowledges the renewal after a barrier. If
// the session no longer exists by then, the acknowledgement carries a TTL of 0.
//
// Invariant: a renewal is only acknowledged after an entry proposed since its arrival has
// committed. Any later leader therefore takes office after the renewal was sent, and its full TTL
// outlasts the process's deadline. Without the barrier, a deposed leader could keep extending a
// session that its successor had already expired.
func (t *Term) renew(id, attempt uint64, sink wire.Sink) {
	t.locked(func() { t.sessions.renew(id) })
	t.batch.add(item{canWait: true, done: func(_ raftfsm.Reply, err error) {
		if err != nil {
			return // we may no longer be the leader, so don't acknowledge
		}
		ttl, isCovered := t.coveredTTL()
		if !isCovered {
			return
		}
		if _, exists := t.Replica.FSM.Session(id); !exists {
			ttl = 0
		}
		sink.Renewed(id, attempt, ttl)
	}})
}

// Create creates a session, or reports which session already has the requested name. If
// Term.Resumes is set, Create refuses until AllowSessions is called, because this cluster may have
// been down and replaced by another in the meantime.
func (t *Term) Create(ctx context.Context, c wire.CreateSession) (wire.SessionReply, error) {
	if !t.awaitSessions(ctx) {
		why := "the leader is checking whether another cluster still holds locks"
		if d := t.Delay.Load(); d != nil {
			why = d.Reason
		}
		return wire.SessionReply{Code: wire.CodeNotOpen, Text: why}, nil
	}
	before := t.View()
	r, err := t.Propose(ctx, raftfsm.Create{CreateSession: c})
	if err != nil {
		return wire.SessionReply{}, err
	}
	if old, ok := before.SessionNamed(c.Name); ok && old.Instance != c.Instance && r.Code == wire.CodeOK {
		t.logRestart(before, old)
	}
	ttl, isCovered := t.coveredTTL()
	if !isCovered {
		return wire.SessionReply{}, ErrNotLeader
	}
	reply := wire.SessionReply{Code: r.Code, Session: r.Session, Term: t.Number, Text: r.Text, TTL: ttl}
	if r.Code == wire.CodeNameTaken {
		t.locked(func() { reply.Renewals, _ = t.sessions.renewals(r.Session) })
	}
	return reply, nil
}

// awaitSessions waits up to sessionWait for session creation to be allowed, and reports whether it
// is.
func (t *Term) awaitSessions(ctx context.Context) bool {
	if !t.Resumes || !t.View().Open() {
		return true
	}
	timer := time.NewTimer(sessionWait)
	defer timer.Stop()
	select {
	case <-t.sessionsAllowed:
		return true
	case <-t.done: // let the proposal fail with ErrNotLeader
		return true
	case <-timer.C:
	case <-ctx.Done():
	}
	return false
}

// closeSession closes a session at its owner's request. It succeeds even if the session is already
// gone.
func (t *Term) closeSession(ctx context.Context, id uint64) error {
	_, err := t.Propose(ctx, raftfsm.Close{Session: id})
	return err
}

// Delay explains why a cluster that has a leader isn't granting locks yet. The zero Delay means
// that it is granting them.
type Delay struct {
	Reason string    // human-readable, but wire.Outcome.ClusterWaits parses its prefix
	End    time.Time // when the delay will be over; zero if not yet known
}

// GraceText explains why a new cluster isn't granting locks yet.
func (t *Term) GraceText() string {
	if d := t.Delay.Load(); d != nil {
		return d.Reason
	}
	return raftfsm.GracePeriodText
}

// explainGracePeriod replaces the placeholder raftfsm.GracePeriodText in the outcomes with
// GraceText, which says when the grace period will be over. The state machine can't write that text
// itself, because it has no clock.
func (t *Term) explainGracePeriod(outs []raftfsm.Routed) {
	if t.Delay.Load() == nil {
		return
	}
	for i := range outs {
		o := &outs[i].Outcome
		o.Text = strings.Replace(o.Text, raftfsm.GracePeriodText, t.GraceText(), 1)
	}
}

// AllowSessions lets Create start creating sessions. It is only needed if Term.Resumes is set.
func (t *Term) AllowSessions() { t.allowOnce.Do(func() { close(t.sessionsAllowed) }) }
