package wire

import (
	"context"
	"time"
)

// Link is a session's connection to the leader. It ends when the connection breaks or the leader
// loses its leadership. Its methods may be called concurrently and after Close. They may call the
// Sink before they return.
//
// # Why an operation has two answers
//
// The leader proposes a session's operations to Raft as one command. The state machine answers in
// two ways:
//
//   - The reply (raftfsm.Reply) answers the proposal, once for the whole command. It says only
//     whether the command was accepted. If the session no longer exists, the operations have no
//     outcomes, and the leader reports this with ReportEnded. The leader does not forward any other
//     reply to operations.
//   - An Outcome says what happened to one request. After each entry, the leader pushes every
//     outcome to the session that owns the request, with Sink.Outcomes.
//
// The reply cannot replace the outcome, because a later entry of another session often causes the
// outcome: a release grants the key to a waiter, and a force revokes a grant. Immediate outcomes
// take the same path, so a session receives its outcomes in commit order. The outcome cannot
// replace the reply, because the state machine has no requests for a session that has ended.
//
// A request that exceeds a limit of the whole cluster is not proposed. The leader sends its
// OutFailed directly.
//
// If a proposal fails, the session may get neither answer. It resends all unanswered operations on
// its next Link.
type Link interface {
	// Create requests a session. After an error the result is unknown, and the caller resends the same
	// nonce on the next link.
	Create(ctx context.Context, c CreateSession) (SessionReply, error)
	// Attach makes the leader push the outcomes of session to this link from now on. The leader first
	// repeats the session's unconfirmed revocations.
	Attach(session uint64) error
	// Submit sends at most MaxOps operations to the leader, in order, and may keep the slice. It
	// blocks while the send window is full, at most until the link ends. Only one goroutine at a time
	// may call Submit.
	Submit(session uint64, ops []Op) error
	// Renew requests a renewal without blocking. Sink.Renewed receives the answer.
	Renew(session, attempt uint64) error
	// CloseSession ends the session and all its requests. It returns nil once that is committed, also
	// if the session had already ended.
	CloseSession(ctx context.Context, session uint64) error
	Done() <-chan struct{}
	Close()
}

// Sink receives the leader's answers from a Link. Its methods must not block.
type Sink interface {
	// Outcomes receives outcomes in commit order. The caller may reuse outs afterwards.
	Outcomes(session uint64, outs []Outcome)
	// Renewed answers Renew with the cluster's SessionTTL, or with 0 if the session does not exist.
	Renewed(session, attempt uint64, ttl time.Duration)
}

// DeadlineSink is a Sink that knows how urgently its session needs a Link.
type DeadlineSink interface {
	Sink
	// TimeLeft returns the time until the session is lost; 0 if there is none.
	TimeLeft() time.Duration
}

// ReportEnded tells sink that session has ended. The protocol has no message of its own for that.
// It uses the answer to a renewal, with a SessionTTL of 0.
func ReportEnded(sink Sink, session uint64) { sink.Renewed(session, 0, 0) }
