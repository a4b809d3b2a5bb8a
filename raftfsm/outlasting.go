package raftfsm

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/godistlock/distlock/internal/wire"
)

// A lock is outlasting if its keys would stay locked even if every session ended now: it is
// detached, has a cooldown, or is a cooldown. Each witness heartbeat lists the longest of them, so
// they are indexed by how long they last.

// isOutlasting reports whether r belongs in the index. Waiters that have a cooldown do too, because
// the result must not change while r is in the state, except through machine.setExtras. The records
// of jobs are left out, because package jobs saves them itself.
func (r *request) isOutlasting() bool {
	if r.extras == nil || !r.hasTimer() && r.extras.cooldown == 0 {
		return false
	}
	return r.isMultiKey() || !strings.HasPrefix(r.key, wire.RecordPrefix)
}

// lastsUntil returns the value of state.elapsed at which r's keys become free. If r has no timer,
// that depends on its session, and the result is just its cooldown.
func (r *request) lastsUntil() int64 {
	if r.state == cooling {
		return r.extras.timer.expiresAt
	}
	return r.extras.timer.expiresAt + r.extras.cooldown
}

// byDuration orders the index: first the requests without a timer, then those with one.
func byDuration(a, b *request) bool {
	if a.hasTimer() != b.hasTimer() {
		return b.hasTimer()
	}
	return cmp.Or(cmp.Compare(a.lastsUntil(), b.lastsUntil()), cmp.Compare(a.session, b.session), cmp.Compare(a.seq, b.seq)) < 0
}

// account adds r to the memory estimate and to the index of outlasting locks.
func (s *state) account(r *request) {
	s.tally.add(r)
	if r.isOutlasting() {
		s.outlasting.ReplaceOrInsert(r)
	}
}

// unaccount undoes account.
func (s *state) unaccount(r *request) {
	s.tally.remove(r)
	if r.isOutlasting() {
		s.outlasting.Delete(r)
	}
}

// describe returns the outlasting lock r as the next cluster should restore it.
func (s *state) describe(r *request) wire.Restored {
	x := r.extras
	l := wire.Restored{Keys: r.keys(), Mode: r.mode, Limit: x.limit, Weight: r.weight, Fence: r.fence, Check: wire.NoHandle}
	switch {
	case r.isStandIn():
		l.Fence, l.Check = x.origin.Seq, x.nonce
		l.Left, l.Cooldown = x.timer.left(s.elapsed), x.cooldown
	case r.isDetached():
		l.Check = wire.NewHandle(s.nonceOf(r), r.origin(), r.fence).Check()
		l.Left, l.Cooldown = x.timer.left(s.elapsed), x.cooldown
	case r.state == cooling:
		l.Left = x.timer.left(s.elapsed)
	default: // the cooldown begins when the session expires
		l.Left = max(s.ttl, s.previousTTL) + x.cooldown
	}
	return l
}

// An Outlasting is a lock whose keys would stay locked even if every session ended now.
type Outlasting struct {
	wire.Restored
	// Token is the lock's fencing token in this cluster. It only differs from Fence for a stand-in.
	Token uint64
}

// Outlasting returns the outlasting locks that last longest, up to limit and longest first. It
// leaves out those for whose first key skip returns true.
func (v *View) Outlasting(limit int, skip func(key string) bool) (all []Outlasting) {
	s := &v.s
	collect := func(last timer) {
		end := len(all) + min(limit, s.outlasting.Len())
		from := &request{extras: &extras{details: &noDetails, timer: last}}
		concrete(s.outlasting).DescendLessOrEqual(from, func(indexed *request) bool {
			if indexed.hasTimer() != from.hasTimer() || len(all) == end {
				return false
			}
			r, _ := s.requests.Get(indexed) // the index may have an earlier copy
			if (r.state == granted || r.state == cooling) && !skip(r.key) {
				all = append(all, Outlasting{s.describe(r), r.fence})
			}
			return true
		})
	}
	collect(timer{expiresAt: math.MaxInt64, armed: 1})
	collect(timer{expiresAt: math.MaxInt64})
	slices.SortStableFunc(all, func(a, b Outlasting) int { return cmp.Compare(b.Lasts(), a.Lasts()) })
	return all[:min(len(all), limit)]
}

// Detached returns the detached lock whose handle has the given origin and token, or the stand-in
// for that lock.
func (v *View) Detached(origin wire.Origin, fence uint64) (_ Outlasting, exists bool) {
	s := &v.s
	for _, from := range []wire.Origin{standInOrigin(fence), origin} {
		at, hasMoved := s.moves.Get(move{from: from})
		if !hasMoved {
			at = move{session: from.Session, seq: from.Seq}
		}
		r := s.at(indexEntry{session: at.session, seq: at.seq})
		if r != nil && r.isDetached() && (r.fence == fence || r.origin() == standInOrigin(fence)) {
			return Outlasting{s.describe(r), r.fence}, true
		}
	}
	return Outlasting{}, false
}
