package leader

import (
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// A session without a link is absent: its process is dead, or it reconnects. Its requests keep
// their places. If one gets a key, the key would stand still until the session expires. So the
// leader takes the grant back, by an OpFinish in the name of the session. That is safe only if the
// process never learns of the grant:
//
//   - No earlier term has sent it. Its fence is greater than all that this term has inherited.
//   - This term has not sent it. The session was absent at the first OutGranted, and ever since.
//   - This term does not send it later. It drops each OutGranted until the OpFinish is applied.
//   - No later term sends it before the OpFinish. A term has links only after a commit of its own,
//     and no entry of this term can follow that commit (replica.Proposer).
//
// A process that returns resends the request, and the state machine ignores it. The leader answers
// with a revocation, and the process joins the end of the queue with a new request.
//
// The process never had the lock, so no cooldown runs. But watchers see the grant and its release,
// and its fence is used up.

const (
	// reconnectGrace is how long a session must be absent before the leader takes a grant back. A live
	// process needs several round trips for a new connection and its handshakes.
	reconnectGrace = 10 * base.RoundTrip
	// failoverGrace replaces it when a term begins, because a process may wait up to 3.3 s for an
	// answer of the previous leader, and must then find this one. The session of the previous leader
	// does not get it, because that process has most likely failed.
	failoverGrace = 4 * time.Second
)

// maxWithdrawals is the number of requests that one command ends. Each may have wire.MaxKeys keys.
const maxWithdrawals = 64

// KeepUnsentGrants sets whether the term leaves all grants to absent sessions. It must do so while
// a server of release v0.1.0 may become the leader. That server would not answer the resend.
func (t *Term) KeepUnsentGrants(keep bool) { t.keepsUnsent.Store(keep) }

// noteUnsentLocked records the new grants of absent sessions. Fences rise in the order of outcomes,
// so an outcome with a known fence is a repetition.
func (t *Term) noteUnsentLocked(outs []raftfsm.Routed) {
	for i := range outs {
		o := &outs[i]
		if o.Kind != wire.OutGranted || o.Fence <= t.lastFence {
			continue
		}
		t.lastFence = o.Fence
		if t.sinks[o.Session] != nil || !t.IsReady() {
			continue
		}
		id := o.Session
		if s := t.sessions[id]; s != nil {
			s.unsent = append(s.unsent, o.Seq)
			if len(s.unsent) == 1 {
				// The proposal does nothing once the term has ended.
				t.spawner.AfterFunc(time.Until(s.graceEnds), func() { t.takeBack(id) })
			}
		}
	}
}

// isGoneLocked reports whether session id is absent, and its grace has ended.
func (t *Term) isGoneLocked(id uint64) bool {
	s := t.sessions[id]
	return s != nil && t.sinks[id] == nil && time.Until(s.graceEnds) <= 0
}

// takeBack proposes the end of the unsent grants of session id, unless the session has returned.
func (t *Term) takeBack(id uint64) {
	for session, ops := range t.withdraw(id) {
		for part := range slices.Chunk(ops, 2*maxWithdrawals) {
			t.batch.add(opsItem(session, part, func(_ raftfsm.Reply, err error) {
				if err != nil {
					return // the requests may still exist
				}
				t.mu.Lock()
				defer t.mu.Unlock()
				for _, o := range part {
					delete(t.withdrawn, wire.Origin{Session: session, Seq: o.Seq})
				}
			}))
		}
	}
}

// withdraw marks the unsent grants of session id as withdrawn, and returns the operations that end
// them, by session. It adds the absent waiters that are next in line. Otherwise each of them would
// stop the key for one more commit.
func (t *Term) withdraw(id uint64) map[uint64][]wire.Op {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.isGoneLocked(id) {
		return nil
	}
	unsent := t.sessions[id].unsent
	t.sessions[id].unsent = nil
	if t.keepsUnsent.Load() {
		return nil
	}
	ops := make(map[uint64][]wire.Op)
	end := func(r wire.Origin, keys int) bool {
		if t.withdrawn[r] || !t.isGoneLocked(r.Session) {
			return false
		}
		t.withdrawn[r] = true
		// With the OpForget, a waiter does not count as one that gave up.
		ops[r.Session] = append(ops[r.Session], wire.Op{Kind: wire.OpForget, Seq: r.Seq}, wire.Op{Kind: wire.OpFinish, Seq: r.Seq, Keys: keys})
		return true
	}
	// No grant of a waiter in this view was sent, because the view is at least as new as the last
	// Deliver.
	view := t.View()
	for _, seq := range unsent {
		view.EachInLine(wire.Origin{Session: id, Seq: seq}, end)
	}
	return ops
}

// appendOutcomeLocked appends what the session learns of o. It drops the grant of a withdrawn
// request. It puts askAgain before the end of such a request, because the session may have resent
// the request, and then waits for an answer.
func (t *Term) appendOutcomeLocked(outs []wire.Outcome, o *raftfsm.Routed) []wire.Outcome {
	if len(t.withdrawn) > 0 && t.withdrawn[wire.Origin{Session: o.Session, Seq: o.Seq}] {
		switch o.Kind {
		case wire.OutGranted:
			return outs
		case wire.OutEnded:
			outs = append(outs, askAgain(o.Seq))
		}
	}
	return append(outs, o.Outcome)
}

// answerIgnoredLocked answers the resends of finished requests. A process waits for such a request
// only if a leader has ended it. In any other case the process ignores the answer, or confirms it.
func (t *Term) answerIgnoredLocked(ignored []wire.Origin) {
	outs := make([]raftfsm.Routed, len(ignored))
	for i, r := range ignored {
		outs[i] = raftfsm.Routed{Session: r.Session, Outcome: askAgain(r.Seq)}
	}
	t.pushLocked(outs)
}

// askAgain returns the outcome on which a process of any release repeats a waiting request, with a
// new sequence number.
func askAgain(seq uint64) wire.Outcome {
	return wire.Outcome{Kind: wire.OutRevoked, Seq: seq, Code: wire.CodeForced}
}
