package peers

import (
	"time"

	"github.com/godistlock/distlock/internal/wire"
)

// A leader that transfers leadership announces its successor. Each process then dials only the
// successor, without waiting for it to be elected. Asking another member first would cost a second
// handshake. On busy processes each handshake takes seconds, so the session could expire meanwhile.

// handover is a leadership transfer that was announced to this process.
type handover struct {
	next     wire.UUID
	from, to time.Time // the interval during which leader searches wait for the successor
}

// ExpectLeader records that leadership is being transferred to the given successor. Leader searches
// then wait for that server until it responds or the wait times out.
func (ps *Peers) ExpectLeader(next wire.Successor) {
	ps.Remember(next.Server, next.Addr)
	now := time.Now()
	ps.handover.Store(&handover{next: next.Server, from: now, to: now.Add(ps.queueTime() + ps.Backoff())})
}

// currentHandover returns the handover in progress, or the zero value.
func (ps *Peers) currentHandover() handover {
	if h := ps.handover.Load(); h != nil && time.Now().Before(h.to) {
		return *h
	}
	return handover{}
}

// HandoverDelay returns how long probes for a missing leader should be delayed. It is zero unless
// an announced leadership transfer is in progress.
func (ps *Peers) HandoverDelay() time.Duration {
	h := ps.currentHandover()
	return h.to.Sub(h.from)
}

// waitEnds returns when a leader search may start querying servers other than the successor. The
// successor may be paused, so the wait is cut short at the given deadline, when the session has
// just enough time left to find another leader.
func (h handover) waitEnds(lastChance time.Time) time.Time {
	if h.from.Before(lastChance) && lastChance.Before(h.to) {
		return lastChance
	}
	return h.to
}
