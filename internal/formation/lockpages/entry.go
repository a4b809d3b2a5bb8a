package lockpages

import (
	"time"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// This file decides what to store for one lock, and whether its caller must wait for that. After a
// change of the state, the lock is unchanged, renewed within its stored time, or changed.

const (
	// renewalMargin is added to a renewed lock's stored duration, in ms. The leader sees each renewal
	// with a different delay, which must not look like a longer duration.
	renewalMargin = 1000
	// A renewed lock's stored duration exceeds its remaining time by some spare. Any extension may be
	// the last one, and the next cluster would then prolong the lock by that much. The spare is
	// therefore limited to spareRenewals times the interval between renewals, within these bounds.
	spareRenewals      = 3
	minSpare, maxSpare = 45 * time.Second, 5*time.Minute - sweepInterval
)

// An entry is a lock in the book.
type entry struct {
	raftfsm.PersistentLock
	seen time.Time // when the lock's times were current
	// renewal is the duration that is stored while the lock is being renewed, in ms, and otherwise 0.
	renewal int64
	spare   time.Duration // by how much renewal may exceed the remaining time

	size  int
	page  *page  // nil while the entry is unplaced
	needs uint64 // the change of its page that must be saved before a caller learns of the lock
	// replaced is the lock's entry from before it had a value, or nil. That copy must be gone before a
	// caller relies on this one, or the next cluster could restore it instead.
	replaced *entry

	isFromEarlierTerm bool // so it may be in a page that isn't loaded yet
	hasEnded          bool
}

// predatesValue reports whether old is from before l was detached, and so lacks l's value. A lock
// with a cooldown can be stored in that state. No caller relies on such a copy: it waits for the
// detached one, or for the record to cover a short lock.
func predatesValue(old, l wire.Restored) bool { return old.IsCooldown() && len(l.Value) > 0 }

// isStored reports whether e's page has what the state says about the lock.
func (e *entry) isStored() bool { return e.page != nil && e.page.saved >= e.needs }

// isHeld reports whether e's time only starts to run when the cluster fails.
func (e *entry) isHeld() bool { return e.Armed == 0 || e.renewal > 0 }

// copyAt returns what to store for e at the given time.
func (e *entry) copyAt(now time.Time) wire.Restored {
	l := e.Restored
	if e.isHeld() {
		l.Left = max(l.Left, e.renewal)
		return l
	}
	l, _ = l.After(now.Sub(e.seen))
	l.Left = max(1, l.Left) // only the leader's timer ends a lock
	return l
}

// touch notes that e's page must be written. A caller must wait for that write if isNeeded is true.
func (e *entry) touch(isNeeded bool) {
	p := e.page
	if p == nil {
		return
	}
	p.changed++
	if isNeeded {
		e.needs = p.changed
	}
}

// isUnchanged reports whether l is as e has it, apart from the time that has passed.
func (e *entry) isUnchanged(l raftfsm.PersistentLock) bool {
	hasGrown := l.Armed == 0 && l.Left > e.Left // with the SessionTTL
	return l.Armed == e.Armed && e.isSameKind(l) && !hasGrown
}

func (e *entry) isSameKind(l raftfsm.PersistentLock) bool {
	return l.Mode == e.Mode && l.Check == e.Check
}

// isRenewed reports whether l is e's detached lock with a new expiry.
func (e *entry) isRenewed(l raftfsm.PersistentLock) bool {
	return l.Armed != e.Armed && e.Armed != 0 && l.Armed != 0 && !l.IsCooldown()
}

func (e *entry) isRenewedWithinStoredTime(l raftfsm.PersistentLock) bool {
	return e.isRenewed(l) && e.isSameKind(l) && l.Left <= e.renewal
}

// renewWithinStoredTime applies a renewal that the witness covers already, so no caller waits. The
// page is only written if it has far too long a time.
func (e *entry) renewWithinStoredTime(l raftfsm.PersistentLock, now time.Time) {
	e.update(l, now)
	if needed := l.Left + renewalMargin; e.renewal > 2*needed {
		e.renewal = needed
		e.touch(false)
	}
}

// change applies a change that the witness doesn't cover, so its caller waits for the page.
func (e *entry) change(l raftfsm.PersistentLock, now time.Time) {
	switch {
	case e.isRenewed(l):
		e.renewal = l.Left + renewalMargin
	case l.Armed != e.Armed:
		e.renewal = 0
	}
	e.update(l, now)
	e.touch(true)
}

// update copies l to e, except for what e has stored for good.
func (e *entry) update(l raftfsm.PersistentLock, now time.Time) {
	l.Holder, l.Since = e.Holder, e.Since // the state forgets the holder with its session
	if !l.IsCooldown() {
		l.Value = e.Value
	}
	// One early renewal doesn't set the pace.
	e.spare = min(max(minSpare, spareRenewals*now.Sub(e.seen), e.spare/2), maxSpare)
	e.PersistentLock, e.seen = l, now
}
