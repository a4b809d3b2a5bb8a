package peers

import (
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// A leader that hands over names its successor. Each process then dials that server while it is
// being elected, and no other. A handshake takes seconds among busy processes, and a search that
// needs two of them in a row can outlast the session.

// handover is a change of the leader that this process has been told of.
type handover struct {
	next     wire.UUID
	from, to time.Time // the wait for next
}

// ExpectLeader makes the searches wait for next, until it answers or has had its time.
func (ps *Peers) ExpectLeader(next wire.Successor) {
	ps.Remember(next.Server, next.Addr)
	now := time.Now()
	ps.handover.Store(&handover{next: next.Server, from: now, to: now.Add(ps.queueTime() + ps.Backoff())})
}

// currentHandover returns the handover that is under way, or zero.
func (ps *Peers) currentHandover() handover {
	if h := ps.handover.Load(); h != nil && time.Now().Before(h.to) {
		return *h
	}
	return handover{}
}

// HandoverDelay returns the time by which to delay probes for a missing leader. It is zero unless a
// handover is under way.
func (ps *Peers) HandoverDelay() time.Duration {
	h := ps.currentHandover()
	return h.to.Sub(h.from)
}

// waitEnds returns when a search asks other servers than h.next. That is at lastChance at the
// latest, because the successor may be paused.
func (h handover) waitEnds(lastChance time.Time) time.Time {
	if h.from.Before(lastChance) && lastChance.Before(h.to) {
		return lastChance
	}
	return h.to
}
