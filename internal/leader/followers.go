package leader

import (
	"time"

	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/wire"
)

const (
	// HeardWithin is how recently a voter or standby must have answered the leader to count as
	// reachable. It spans several heartbeats, because a single one may be late.
	HeardWithin = 5 * replica.HeartbeatInterval

	caughtUpLag = 256 // entries that a server may lack and still count as caught up
)

// SilentFor returns for how long server has not answered in this term.
func (t *Term) SilentFor(server wire.UUID, now time.Time) time.Duration {
	heard, _ := t.Replica.LastContact(server, t.Number)
	if heard.Before(t.Began) {
		heard = t.Began
	}
	return now.Sub(heard)
}

// Answers reports whether server has answered in this term, and within HeardWithin. Unlike
// SilentFor, it does not count the start of the term as an answer.
func (t *Term) Answers(server wire.UUID, now time.Time) bool {
	heard, _ := t.Replica.LastContact(server, t.Number)
	return !heard.IsZero() && now.Sub(heard) <= HeardWithin
}

// CaughtUp reports whether the log of server is close to the leader's log.
func (t *Term) CaughtUp(server wire.UUID) bool {
	heard, matched := t.Replica.LastContact(server, t.Number)
	return !heard.IsZero() && matched > 0 && matched+caughtUpLag >= t.Replica.Raft.LastIndex()
}

// LastHeard returns when the process of server last answered Raft or renewed its session, in this
// term. It is zero if there was neither. A renewal also comes from a process that the leader cannot
// dial.
func (t *Term) LastHeard(server wire.UUID, name string) time.Time {
	heard, _ := t.Replica.LastContact(server, t.Number)
	session, _ := t.View().SessionNamed(name)
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.sessions[session.ID]; s != nil && session.Server == server && s.renewedAt.After(heard) {
		return s.renewedAt
	}
	return heard
}
