package leader

import (
	"time"

	"github.com/godistlock/distlock/internal/replica"
	"github.com/godistlock/distlock/internal/wire"
)

const (
	// HeardWithin is how recently a voter or standby must have responded to the leader to be
	// considered reachable. It spans several Raft heartbeats, because any single one may be late.
	HeardWithin = 5 * replica.HeartbeatInterval

	caughtUpLag = 256 // how many entries a server may lag behind and still count as caught up
)

// UnresponsiveFor returns the time since server last responded, or since the term began if it
// hasn't responded yet.
func (t *Term) UnresponsiveFor(server wire.UUID, now time.Time) time.Duration {
	heard, _ := t.Replica.LastContact(server, t.Number)
	if heard.Before(t.Began) {
		heard = t.Began
	}
	return now.Sub(heard)
}

// IsResponsive reports whether server has responded in this term, and within HeardWithin. Unlike
// UnresponsiveFor, it doesn't treat the start of the term as a response.
func (t *Term) IsResponsive(server wire.UUID, now time.Time) bool {
	heard, _ := t.Replica.LastContact(server, t.Number)
	return !heard.IsZero() && now.Sub(heard) <= HeardWithin
}

// CaughtUp reports whether server's log is within caughtUpLag entries of the leader's.
func (t *Term) CaughtUp(server wire.UUID) bool {
	heard, matched := t.Replica.LastContact(server, t.Number)
	return !heard.IsZero() && matched > 0 && matched+caughtUpLag >= t.Replica.Raft.LastIndex()
}

// LastHeard returns when server's process last responded to Raft or renewed its session in this
// term, or zero if it has done neither. Renewals matter because they arrive even from a process
// that the leader can't dial.
func (t *Term) LastHeard(server wire.UUID, name string) time.Time {
	heard, _ := t.Replica.LastContact(server, t.Number)
	session, _ := t.View().SessionNamed(name)
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, renewed := t.sessions.renewals(session.ID); session.Server == server && renewed.After(heard) {
		return renewed
	}
	return heard
}
