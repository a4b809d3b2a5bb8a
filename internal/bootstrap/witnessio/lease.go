package witnessio

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/wire"
)

// Lease keeps the witness.Lease of a process, and measures its time. It is safe for concurrent use.
type Lease struct {
	Clock base.Clock // counts the time of a suspension too

	mu     sync.Mutex // serializes the writers of held, and guards closed
	closed bool
	held   atomic.Pointer[lease] // nil without a lease; each commit reads it
}

type lease struct {
	witness.Lease
	since, end time.Duration // on Clock
}

// Extend adds more, which counts from since, a time of Clock. Leases may arrive in any order.
// Two of them add up only if they have the same SessionTTL, because that of the record can fall.
func (l *Lease) Extend(since time.Duration, more witness.Lease) {
	l.mu.Lock()
	defer l.mu.Unlock()
	next := &lease{Lease: more, since: since, end: since + more.Length}
	was := l.held.Load()
	switch {
	case l.closed || more.Length <= 0:
		return
	case was != nil && was.Cluster == more.Cluster && was.SessionTTL == more.SessionTTL:
		next.since = max(since, was.since)
		next.end = max(next.end, was.end)
		next.Ceiling = max(next.Ceiling, was.Ceiling)
	case was != nil && since < was.since: // a late answer
		return
	}
	l.held.Store(next)
}

// Close ends the lease for good. This process then answers no call as a leader.
func (l *Lease) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	l.held.Store(nil)
}

// Rest returns what is left of the lease of cluster. Its Length is 0 if nothing is.
func (l *Lease) Rest(cluster wire.UUID) witness.Lease {
	h := l.held.Load()
	if h == nil || h.Cluster != cluster {
		return witness.Lease{Cluster: cluster}
	}
	rest := h.Lease
	rest.Length = max(0, h.end-l.Clock.Now())
	return rest
}

// Left returns how long the lease of cluster lasts, or 0.
func (l *Lease) Left(cluster wire.UUID) time.Duration { return l.Rest(cluster).Length }

// Covers reports whether the leader of cluster may now grant fence, and renew sessions for ttl.
func (l *Lease) Covers(cluster wire.UUID, fence uint64, ttl time.Duration) bool {
	h := l.held.Load()
	if h == nil || h.Cluster != cluster {
		return false
	}
	return fence <= h.Ceiling && ttl <= h.SessionTTL && l.Clock.Now() < h.end
}
