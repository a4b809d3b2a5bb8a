package lockpages

import (
	"maps"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/wire"
)

// This file supplies the heartbeats with the record's description of the locks, and tracks which
// description the witness has.

const (
	// peakMemory is how long the record keeps a figure after its last use, so that a steady service
	// needs no early heartbeats. It outlasts wire.CoveredFor even on a caller's slow clock.
	peakMemory = wire.CoveredFor/4*5 + 10*time.Second

	// The record is the quickest place for a lock. But it is large, and constant heartbeats would
	// crowd out its other writers. It therefore only attracts long locks while they are rare: one per
	// rareInterval on average, or rareBurst at once.
	rareInterval = time.Second
	rareBurst    = 12
)

// A promise is what a record says about the locks that it doesn't name.
type promise struct {
	short time.Duration // as in record.Detached
	pages int
}

func (p promise) covers(other promise) bool { return p.lowest(other) == other }

// lowest returns what both p and other promise.
func (p promise) lowest(other promise) promise {
	return promise{min(p.short, other.short), min(p.pages, other.pages)}
}

// recordState is what the Keeper knows about the heartbeats. Keeper.mu guards it.
type recordState struct {
	series wire.UUID
	zero   time.Time // when the series' uptime was 0
	// isStamped means that a heartbeat with this term's uptime is stored. No page is written before
	// that, or a later leader could continue a faster uptime, and overestimate the page's age.
	isStamped bool
	uptime    time.Duration // in the latest stored heartbeat

	short peak[time.Duration]
	pages peak[int]

	pending []*statement // the heartbeats that may yet be stored, oldest first
	latest  statement    // the latest heartbeat
	stored  promise      // what the record promises, whichever of the pending heartbeats is stored

	isRequested bool      // the record's locks have asked for the next heartbeat
	busyUntil   time.Time // when the long locks so far would have arrived at one per rareInterval
}

// A statement is what one heartbeat says.
type statement struct {
	promise        // lowered by each later statement, which may replace it
	change  uint64 // the change of page 0
	uptime  time.Duration
}

func (r *recordState) stamp(now time.Time) record.Stamp {
	return record.Stamp{Series: r.series, Uptime: now.Sub(r.zero).Truncate(time.Millisecond)}
}

// areLocksRare reports whether the recent long locks were few enough for the record.
func (r *recordState) areLocksRare(now time.Time) bool {
	return r.busyUntil.Sub(now) <= rareBurst*rareInterval
}

// countLocks notes that n long locks have arrived.
func (r *recordState) countLocks(n int, now time.Time) {
	ahead := max(0, r.busyUntil.Sub(now)) + time.Duration(n)*rareInterval
	r.busyUntil = now.Add(min(ahead, 2*rareBurst*rareInterval))
}

// promiseLocked returns what the next heartbeat must promise.
func (k *Keeper) promiseLocked(now time.Time) promise {
	r := &k.record
	r.pages.note(k.book.extent(), now)
	return promise{short: r.short.at(now), pages: r.pages.at(now)}
}

// hasBacklogLocked reports whether the witness still lacks a lock of the backlog. It forgets the
// others.
func (k *Keeper) hasBacklogLocked() bool {
	maps.DeleteFunc(k.backlog, func(_ uint64, e *entry) bool {
		isInRecord := e.page != nil && e.page.number == 0
		return e.hasEnded || isInRecord || e.isStored()
	})
	return len(k.backlog) > 0
}

func roundUp(d, unit time.Duration) time.Duration { return (d + unit - 1).Truncate(unit) }

// requestHeartbeatLocked asks for an early heartbeat if the latest one isn't enough.
func (k *Keeper) requestHeartbeatLocked() {
	r := &k.record
	hasStated := r.isStamped || len(r.pending) > 0
	switch next := k.promiseLocked(time.Now()); {
	case k.witness.Failure() != nil: // the heartbeats are being retried anyway
	case !r.latest.covers(next), !hasStated && slices.ContainsFunc(k.book.pages, (*page).isDirty):
		k.witness.RequestHeartbeat(true)
	case r.latest.change < k.book.pages[0].changed && !r.isRequested:
		r.isRequested = true
		isFlooded := !r.areLocksRare(time.Now()) && k.calls.isAtLimit(k.book)
		k.witness.RequestHeartbeat(!isFlooded && k.writeDelayLocked() == 0)
	}
}

// ForHeartbeat returns the locks for a heartbeat that replaces was, and a function to call once it
// is stored. The cluster may go on granting for the given lease. isInGrace is true until the
// heartbeat that precedes the first grant.
func (k *Keeper) ForHeartbeat(was record.Detached, lease time.Duration, isInGrace bool) (d record.Detached, stored func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.book == nil {
		d = k.withoutBookLocked(was, lease, isInGrace)
		return d, func() { k.begin(d) }
	}
	r, now := &k.record, time.Now()
	if r.isStamped && (was.Series != r.series || was.Uptime < r.uptime) {
		r.isStamped, r.stored = false, promise{}
		k.book.markLost()
	}
	k.followTouchedLocked()
	k.followTTLLocked()
	k.placeLocked()
	if len(k.heldShort) > 0 {
		r.short.note(slices.Max(slices.Collect(maps.Values(k.heldShort))), now)
	}
	s := &statement{promise: k.promiseLocked(now), change: k.book.pages[0].changed, uptime: r.stamp(now).Uptime}
	r.stored = r.stored.lowest(s.promise)
	for _, earlier := range r.pending {
		earlier.promise = earlier.lowest(s.promise)
	}
	r.pending, r.latest, r.isRequested = append(r.pending, s), *s, false

	d = k.describeLocked(s.promise, lease, now)
	d.Short = max(d.Short, k.start.shortEnd.Sub(now))
	// Survivors may yet report locks that the earlier record lacked.
	d.IsComplete = d.IsComplete && (k.start.found.IsComplete || !isInGrace)
	return d, func() { k.acknowledge(s) }
}

// withoutBookLocked is ForHeartbeat for a term that hasn't restored the earlier cluster's locks
// yet, or whose cluster is durable.
//
// Invariant: the record describes the earlier cluster's locks until all of them are restored.
// Otherwise a failure during the restore would lose the rest.
func (k *Keeper) withoutBookLocked(was record.Detached, lease time.Duration, isInGrace bool) record.Detached {
	view := k.term.View()
	_, date := k.witness.Dates()
	switch {
	case view.Durable() && k.start.isOpen && !isInGrace:
		return record.Detached{Cluster: view.Cluster(), Until: date.Add(lease)}
	case was.Cluster == view.Cluster():
		was.Until = date.Add(lease)
	}
	return was
}

// describeLocked returns the description of the book, with the given promise.
func (k *Keeper) describeLocked(p promise, lease time.Duration, now time.Time) record.Detached {
	_, date := k.witness.Dates()
	named := k.book.pages[0].content(now)
	return record.Detached{
		Cluster: k.term.View().Cluster(), Until: date.Add(lease), Named: append(named.Held, named.Timed...),
		Short: p.short, Pages: p.pages, Stamp: k.record.stamp(now), Date: date,
		IsComplete: !k.hasBacklogLocked(),
	}
}

// acknowledge notes that the witness has stored s.
func (k *Keeper) acknowledge(s *statement) {
	k.mu.Lock()
	defer k.mu.Unlock()
	r := &k.record
	at := slices.Index(r.pending, s)
	if at < 0 { // a later heartbeat has been acknowledged already
		return
	}
	r.pending = slices.Delete(r.pending, 0, at+1)
	r.isStamped, r.stored, r.uptime = true, s.promise, s.uptime
	k.book.markSaved(k.book.pages[0], s.change)
	k.notifyLocked()
	base.Wake(k.work)
}
