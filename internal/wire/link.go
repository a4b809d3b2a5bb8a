package wire

import (
	"context"
	"time"
)

// Link is a session's connection to the leader. It closes when the connection breaks or the leader
// steps down. Its methods may be called concurrently and after Close, and may call the Sink before
// they return.
//
// # Replies and outcomes
//
// The leader proposes a session's operations to Raft as one command. The state machine responds in
// two ways:
//
//   - The reply (raftfsm.Reply) covers the whole command, and only indicates whether it was
//     accepted. If the session no longer exists, the operations have no outcomes, and the leader
//     reports this with ReportEnded. That is the only reply to operations that the leader forwards.
//   - An Outcome reports what happened to one request. After each entry, the leader pushes every
//     outcome to the session that owns the request, through Sink.Outcomes.
//
// Replies aren't enough, because an outcome is often caused by a later entry from another session:
// a release grants the key to a waiter, or a force-unlock revokes a grant. Immediate outcomes take
// the same path, so that a session receives all of them in commit order. Outcomes aren't enough
// either, because a terminated session has no requests to report on.
//
// A request that exceeds a cluster-wide limit is never proposed. The leader sends its OutFailed
// directly.
//
// If a proposal fails, the session may get neither response. It resends all unacknowledged
// operations on its next Link.
type Link interface {
	// Create requests a session. After an error the session may or may not exist, so the caller
	// retries with the same nonce on the next link.
	Create(ctx context.Context, c CreateSession) (SessionReply, error)
	// Attach makes the leader push session's outcomes to this link from now on. The leader first
	// resends any revocations that the session hasn't acknowledged.
	Attach(session uint64) error
	// Submit sends at most MaxOps operations to the leader, in order, and may retain the slice. If the
	// send window is full, it blocks until there is space or the link closes. Only one goroutine at a
	// time may call Submit.
	Submit(session uint64, ops []Op) error
	// Renew asks the leader to renew the session, without blocking. The response is delivered to
	// Sink.Renewed.
	Renew(session, attempt uint64) error
	// CloseSession closes the session and finishes its requests. It returns nil once that is
	// committed, even if the session was already gone.
	CloseSession(ctx context.Context, session uint64) error
	Done() <-chan struct{}
	Close()
}

// Sink receives the leader's responses from a Link. Its methods must not block.
type Sink interface {
	// Outcomes receives outcomes in commit order. The caller may reuse outs afterwards.
	Outcomes(session uint64, outs []Outcome)
	// Renewed receives the response to Renew: the cluster's SessionTTL, or 0 if the session doesn't
	// exist.
	Renewed(session, attempt uint64, ttl time.Duration)
}

// DeadlineSink is a Sink that also reports how much time is left to reconnect to the leader before
// its session is lost.
type DeadlineSink interface {
	Sink
	// TimeLeft returns the time until the session is lost, or 0 if there is no session.
	TimeLeft() time.Duration
}

// ReportEnded notifies sink that session no longer exists. The protocol has no dedicated message
// for this, so we send a renewal response with a SessionTTL of 0.
func ReportEnded(sink Sink, session uint64) { sink.Renewed(session, 0, 0) }
