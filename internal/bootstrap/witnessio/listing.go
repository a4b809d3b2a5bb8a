package witnessio

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// This file lists a cluster's detached locks and cooldowns for the record.
//
// Invariant: the record covers every long expiry that a caller has learned of. The expiry is
// committed first. Its caller then waits for a listing that was taken afterwards, unless the record
// has an allowance for it. There are two kinds:
//
//   - A lock that is being renewed is listed with its full duration rather than its remaining
//     time. Only its first renewal waits, or one that comes more than maxRenewalGap after the last.
//   - If long locks arrive in a steady stream, waiting for heartbeats would throttle them. The
//     bound is raised to cover them instead.
//
// A listing drops allowances before it takes its view of the state, so it includes every lock that
// has relied on them.

const (
	// Long locks form a stream once they have arrived at most streamGap apart for that long.
	streamGap = time.Second
	// streamLinger is how long a stream's allowance outlasts its last lock. It rides out a hiccup.
	streamLinger = 2 * time.Second
	// maxRenewalGap is how long a renewal's allowance lasts at most. An extension may be the last one,
	// and the next cluster would then prolong the lock by up to this much.
	maxRenewalGap = 5 * time.Minute
)

// An allowance lets callers rely on the record for a duration, without another write.
type allowance struct {
	duration time.Duration
	first    uint64    // the number of the first listing that has it
	until    time.Time // when it is dropped, unless it is used again
}

// use prolongs a until the given time, and makes it cover duration from the given listing on. It
// returns the number of the first listing that covers duration.
func (a *allowance) use(duration time.Duration, next uint64, until time.Time) (first uint64) {
	if duration > a.duration {
		a.duration, a.first = duration, next
	}
	a.until = until
	return a.first
}

// renewal is the allowance of a lock that is being renewed.
type renewal struct {
	allowance
	origin wire.Origin
}

// termLocks is what one term knows about the locks in the record.
type termLocks struct {
	term      *leader.Term
	inherited inheritance

	mu           sync.Mutex          // guards the fields below
	taken, acked uint64              // the numbers of the latest listing, and of the latest stored one
	named        map[uint64]uint64   // for each long lock's tokens, the latest listing that names it
	renewals     map[uint64]*renewal // by the token in the lock's handle
	stream       allowance
	began, last  time.Time // when the first and the last of the recent long locks arrived
}

// locksOf returns the state of term, which it creates on demand.
func (w *Witness) locksOf(term *leader.Term) *termLocks {
	for {
		old := w.locks.Load()
		if old != nil && old.term == term {
			return old
		}
		l := &termLocks{term: term, named: map[uint64]uint64{}, renewals: map[uint64]*renewal{}}
		if term.HasEnded() || w.locks.CompareAndSwap(old, l) {
			return l
		}
	}
}

// listLocks returns the locks for a record that replaces was, and a function to call once that
// record is stored. The cluster may go on granting for the given lease, which is 0 if it has
// terminated.
func (w *Witness) listLocks(
	ctx context.Context, term *leader.Term, was witness.ObservedRecord, lease time.Duration,
) (_ witness.Detached, stored func(), _ error) {
	view := term.View()
	if !view.Open() {
		return was.Detached, func() {}, nil
	}
	earlier, err := w.inherit(ctx, term, was)
	if err != nil {
		return witness.Detached{}, nil, err
	}
	// Until its first grant, the cluster has no locks of its own, and another may yet replace it.
	if view.InGracePeriod() && !w.heartbeats.isAboutToGrant(term.Leadership()) {
		return was.Detached, func() {}, nil
	}
	d := witness.Detached{Cluster: view.Cluster(), Until: w.cfg.WallClock().Add(lease), Earlier: earlier}
	if view.Durable() {
		return d, func() {}, nil
	}
	l := w.locksOf(term)
	number := l.list(&d, lease > 0)
	return d, func() { l.acknowledge(number) }, nil
}

// list adds the cluster's locks to d, and returns the number of the listing.
func (l *termLocks) list(d *witness.Detached, mayGrant bool) (number uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.taken++
	now := time.Now()
	hasLapsed := func(a allowance) bool { return !mayGrant || now.After(a.until) }
	maps.DeleteFunc(l.renewals, func(_ uint64, r *renewal) bool { return hasLapsed(r.allowance) })
	if hasLapsed(l.stream) {
		l.stream = allowance{}
	}
	if mayGrant {
		d.Cover(max(wire.ShortLimit, l.stream.duration))
	}
	view := l.term.View()
	for _, lock := range l.longestLocked(view) {
		// A short extension doesn't wait for the record, even if a long cooldown follows it.
		if mayGrant && lock.Cooldown > 0 && lock.Lasts() > wire.ShortLimit.Milliseconds() {
			lock.Left = max(lock.Left, wire.ShortLimit.Milliseconds())
		}
		if d.Add(witness.NamedLock{Restored: lock.Restored}) && lock.Lasts() > wire.ShortLimit.Milliseconds() {
			l.named[lock.Fence], l.named[lock.Token] = l.taken, l.taken
		}
	}
	l.inherited.keepMargins(d, view.HasOriginalExpiry)
	return l.taken
}

// longestLocked returns more of the longest locks than a record can name, longest first.
func (l *termLocks) longestLocked(view *raftfsm.View) []raftfsm.Outlasting {
	const enough = wire.MaxRestored + 1
	var renewed []raftfsm.Outlasting
	for fence, r := range l.renewals {
		lock, exists := view.Detached(r.origin, fence)
		if !exists {
			delete(l.renewals, fence)
			continue
		}
		lock.Left = max(lock.Left, r.duration.Milliseconds())
		renewed = append(renewed, lock)
	}
	all := view.Outlasting(enough, func(key string) bool { return jobs.StoresState(view, key) })
	all = slices.DeleteFunc(all, func(lock raftfsm.Outlasting) bool { return l.renewals[lock.Fence] != nil })
	all = append(all, renewed...)
	slices.SortFunc(all, func(a, b raftfsm.Outlasting) int {
		return cmp.Or(cmp.Compare(b.Lasts(), a.Lasts()), cmp.Compare(b.Token, a.Token))
	})
	return all[:min(len(all), enough)]
}

// canNameAll reports whether a record has room for all of view's detached locks and cooldowns.
func canNameAll(view *raftfsm.View) bool {
	var d witness.Detached
	for _, lock := range view.Outlasting(wire.MaxRestored+1, func(key string) bool { return jobs.StoresState(view, key) }) {
		if !d.Add(witness.NamedLock{Restored: lock.Restored}) {
			return false
		}
	}
	return true
}

// acknowledge records that the witness has stored the given listing.
func (l *termLocks) acknowledge(number uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acked = max(l.acked, number)
	maps.DeleteFunc(l.named, func(_, latest uint64) bool { return latest < l.acked })
}

// covers reports whether the record covers the change that call describes. If not, the next listing
// will.
func (l *termLocks) covers(call wire.RecordCall) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now, next := time.Now(), l.taken+1
	duration := time.Duration(call.Time) * time.Millisecond
	switch call.Change {
	case wire.LockReleased:
		return !l.awaitsRemovalLocked(call.Fence)
	case wire.LockExtended:
		r := l.renewals[call.Fence]
		if r == nil {
			r = &renewal{origin: call.Origin}
			l.renewals[call.Fence] = r
		}
		// Holders renew long before half of their time is up. One that hasn't is not renewing.
		r.duration = min(r.duration, duration) // the expiry may have been shortened
		if r.use(duration, next, now.Add(min(duration/2, maxRenewalGap))) <= l.acked {
			return true
		}
	}
	if now.Sub(l.last) > streamGap {
		l.began = now
	}
	l.last = now
	return now.Sub(l.began) >= streamGap && l.stream.use(duration, next, now.Add(streamLinger)) <= l.acked
}

// awaitsRemovalLocked reports whether the end of the lock with the given token calls for a write.
// In a stream it doesn't, or the writes would throttle the unlocks instead.
func (l *termLocks) awaitsRemovalLocked(fence uint64) bool {
	_, isNamed := l.named[fence]
	return isNamed && time.Now().After(l.stream.until)
}

// HandleRecord handles wire.CallRecord.
func (w *Witness) HandleRecord(ctx context.Context, term *leader.Term, body []byte) error {
	call, err := wire.DecodeRecordCall(body)
	if err != nil {
		return err
	}
	switch view := term.View(); {
	case !view.Witnessed() || view.Durable():
		return nil
	case call.Change != wire.LockReleased && (!view.Open() || view.InGracePeriod()):
		return errors.New("the record lists no locks of a cluster that is in its grace period")
	case w.locksOf(term).covers(call):
		return nil
	}
	err = w.awaitHeartbeat(ctx, term, w.heartbeats.requested)
	if call.Change == wire.LockReleased { // an unlock doesn't wait out a witness outage
		return nil
	}
	return err
}

// NoteEnded requests a heartbeat if the record names one of the grants with the given tokens, which
// have ended. It doesn't block.
func (w *Witness) NoteEnded(fences []uint64) {
	l := w.locks.Load()
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if slices.ContainsFunc(fences, l.awaitsRemovalLocked) {
		base.Wake(w.heartbeats.requested)
	}
}
