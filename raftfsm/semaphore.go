package raftfsm

import (
	"fmt"

	"github.com/godistlock/distlock/internal/wire"
)

// A semaphore has no limit of its own, so that a rolling update can change it. A request fits if
// the units in use and its weight stay within the limit that it names. Waiters are served in order,
// so a request with a small limit does not starve.
//
// Before LimitsVersion, all requests of a key must name the same limit.

// isSameKind reports whether a request with limit may use l beside its present requests.
func (s *state) isSameKind(l *lock, limit uint32) bool {
	if l.limit == limit {
		return true
	}
	return s.format >= LimitsVersion && wire.IsFlexibleLimit(l.key, l.limit) && wire.IsFlexibleLimit(l.key, limit)
}

// otherKind explains why a request is not of the kind of l. Snapshots store the text, so it must
// not change within a version.
func (s *state) otherKind(l *lock) string {
	switch {
	case l.limit == 0:
		return fmt.Sprintf("%q is in use as a lock, not as a semaphore; use another key, or the same kind everywhere", l.key)
	case s.format >= LimitsVersion && wire.IsFlexibleLimit(l.key, l.limit):
		return fmt.Sprintf("%q is in use as a semaphore (Limit); use another key, or the same kind everywhere", l.key)
	}
	return fmt.Sprintf("%q is in use as a semaphore of %d units (Limit); use another key, or the same Limit everywhere", l.key, l.limit)
}

// shownLimit returns LockInfo.Limit. The youngest grant has fit beside all older ones, so the
// listed holders never exceed its limit.
func (s *state) shownLimit(l *lock) (limit uint32) {
	if l.limit == 0 {
		return 0
	}
	take := func(r *request) bool {
		limit = r.limit()
		return false
	}
	s.holds.DescendLessOrEqual(indexEntry{key: l.key, at: MaxFence}, func(p indexEntry) bool {
		return p.key == l.key && take(s.at(p))
	})
	if limit == 0 {
		s.eachHolder(l, take)
	}
	if limit == 0 {
		s.eachWaiter(l.key, take)
	}
	return limit
}

// NeedsLimitsVersion reports whether a request for key with the given limit would fail now but be
// accepted under LimitsVersion. It is cheaper than taking a View.
func (f *FSM) NeedsLimitsVersion(key string, limit uint32) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.m.lock(key)
	if l == nil || f.m.isSameKind(l, limit) {
		return false
	}
	return wire.IsFlexibleLimit(key, l.limit) && wire.IsFlexibleLimit(key, limit)
}
