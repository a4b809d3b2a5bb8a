package witness

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/wire"
)

// Lease holds a process's record.Lease and tracks its expiry. It is safe for concurrent use.
type Lease struct {
	// Clock measures the lease. It should keep running while the machine is suspended, or the lease
	// would appear valid for too long afterwards. base.BootClock does so on Linux, macOS and Windows,
	// but may stop on other systems, or where the system call that it needs is unavailable.
	Clock base.Clock

	mu     sync.Mutex // serializes updates of the lease, and guards the closed flag
	closed bool
	held   atomic.Pointer[lease] // nil if there is no lease; read on every commit
}

type lease struct {
	record.Lease
	since, end time.Duration // when the lease starts and expires, on Lease.Clock
}

// Extend updates the held lease with a newly obtained one, which starts at the given reading of
// l.Clock. Leases may arrive out of order.
//
// Invariant: two leases are only merged if they have the same cluster and SessionTTL. The record's
// SessionTTL can decrease, and pairing an old, longer TTL with a newer expiry would allow renewals
// that outlast a successor's grace period. See tests/model/renewal.pml.
func (l *Lease) Extend(since time.Duration, more record.Lease) {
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
	case was != nil && since < was.since: // a late response, superseded by the lease we hold
		return
	}
	l.held.Store(next)
}

// Close drops the lease permanently, and makes later calls to Extend no-ops. The process can then
// no longer serve requests as a leader.
func (l *Lease) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	l.held.Store(nil)
}

// Remaining returns the unexpired part of cluster's lease. Its Length is 0 if there is none.
func (l *Lease) Remaining(cluster wire.UUID) record.Lease {
	h := l.held.Load()
	if h == nil || h.Cluster != cluster {
		return record.Lease{Cluster: cluster}
	}
	rest := h.Lease
	rest.Length = max(0, h.end-l.Clock.Now())
	return rest
}

// Left returns the time until cluster's lease expires, or 0 if there is none.
func (l *Lease) Left(cluster wire.UUID) time.Duration { return l.Remaining(cluster).Length }

// Covers reports whether the lease currently allows the cluster's leader to grant the given fencing
// token and to renew sessions for the given TTL.
//
// Invariant: a leader that needs a lease only reports a commit if this check passes (see
// leader.Lease). Each comparison matches one step of a takeover: the new cluster waits for the
// lease to expire, then waits for SessionTTL, and then starts its tokens above Ceiling.
func (l *Lease) Covers(cluster wire.UUID, fence uint64, ttl time.Duration) bool {
	h := l.held.Load()
	if h == nil || h.Cluster != cluster {
		return false
	}
	return fence <= h.Ceiling && ttl <= h.SessionTTL && l.Clock.Now() < h.end
}

// covers reports whether term's cluster uses the witness, and its lease hasn't expired.
func (l *Lease) covers(term *leader.Term) bool {
	need, isWitnessed := term.Replica.FSM.NeedsLease()
	return isWitnessed && l.Left(need.Cluster) > 0
}
