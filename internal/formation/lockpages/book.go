package lockpages

import (
	"maps"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

// This file tracks which lock is in which page, and which pages differ from the state. It does no
// I/O, and reads no clock.
//
// Invariant: a lock stays in its page until it ends. Pages are written independently, so a lock
// that moved could be in neither page when the cluster fails. It may only move while no caller
// relies on its copy (see predatesValue).

// lightPage is the size up to which a page attracts new locks. Each change rewrites its whole page,
// so locks that come and go should not share one with many that stay.
const lightPage = record.PageRoom / 16

// A book is what a leader wants the pages to contain.
type book struct {
	pages    []*page // by number; page 0 is the record itself
	entries  map[uint64]*entry
	unplaced []*entry // the entries that have no page yet, oldest first; may include ended ones
	arrivals int      // the entries that were added since takeArrivals
}

// A page is the book's view of one record in the witness.
type page struct {
	number  int
	entries map[uint64]*entry
	used    int      // the total size of the entries
	removed []*entry // ended entries that the witness may still have
	// duplicates are entries that the witness has in this page, and in one that was loaded earlier. A
	// deposed leader's last write can cause that.
	duplicates []*entry

	// Each change of the page has a number. These are the latest, the latest that the witness has
	// stored, and the latest that a caller has waited for.
	changed, saved, awaited uint64

	isLoaded bool   // this term has read the page
	isDue    bool   // the page should be verified
	exists   bool   // the record has counted the page, or this term has written it
	isBusy   bool   // a call for the page is running
	version  string // in the witness; unknownVersion after a write has failed
	failure  error  // why the last call has failed, or nil
}

func (p *page) isDirty() bool { return p.saved < p.changed }

// awaitsLoad reports whether no call has tried to load p yet.
func (p *page) awaitsLoad() bool { return !p.isLoaded && !p.isBusy && p.failure == nil }

// isWritable reports whether p may be written. A duplicate may be the only copy that covers its
// lock, so it stays until this term has stored the other.
func (p *page) isWritable() bool {
	p.duplicates = slices.DeleteFunc(p.duplicates, func(e *entry) bool { return e.hasEnded || e.isStored() })
	return p.isLoaded && len(p.duplicates) == 0
}

func (p *page) room() int {
	if p.number == 0 {
		return record.MaxNamed - p.used
	}
	return record.PageRoom - p.used
}

func millis(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }

// newBook returns a book for a record that counts the given number of pages. None is loaded yet.
func newBook(pages int) *book {
	b := &book{entries: map[uint64]*entry{}}
	for range pages + 1 {
		b.addPage().exists = true
	}
	return b
}

func (b *book) addPage() *page {
	p := &page{number: len(b.pages), entries: map[uint64]*entry{}}
	b.pages = append(b.pages, p)
	return p
}

// live returns the entry of the lock with the given ID, or nil if it has none or has ended.
func (b *book) live(id uint64) *entry {
	if e := b.entries[id]; e != nil && !e.hasEnded {
		return e
	}
	return nil
}

// put makes the book agree with l, and returns its entry. An entry keeps its value, so one
// that predates the value is replaced.
func (b *book) put(l raftfsm.PersistentLock, now time.Time) *entry {
	e := b.live(l.Fence)
	switch {
	case e == nil:
		return b.add(l, now)
	case predatesValue(e.Restored, l.Restored):
		return b.replace(e, l, now)
	case e.isUnchanged(l):
	case e.isRenewedWithinStoredTime(l):
		e.renewWithinStoredTime(l, now)
	default:
		e.change(l, now)
	}
	return e
}

// add returns a new, unplaced entry for l.
func (b *book) add(l raftfsm.PersistentLock, now time.Time) *entry {
	e := &entry{PersistentLock: l, seen: now, size: record.SizeOf(l.Restored)}
	b.entries[l.Fence], b.unplaced = e, append(b.unplaced, e)
	b.arrivals++
	return e
}

// replace ends old, and returns a new entry for l, whose value may need another page.
func (b *book) replace(old *entry, l raftfsm.PersistentLock, now time.Time) *entry {
	b.remove(l.Fence, now)
	e := b.add(l, now)
	e.replaced, e.isFromEarlierTerm = old, old.isFromEarlierTerm
	return e
}

// takeArrivals returns how many entries were added since the last call.
func (b *book) takeArrivals() (n int) {
	n, b.arrivals = b.arrivals, 0
	return n
}

// remove takes the lock with the given ID out of the book. That needs no write if its stored copy
// expires now anyway.
func (b *book) remove(id uint64, now time.Time) {
	e := b.live(id)
	if e == nil {
		return
	}
	e.hasEnded = true
	p := e.page
	if p == nil {
		delete(b.entries, id)
		return
	}
	hasRunOut := e.isStored() && !e.isHeld() && millis(e.copyAt(now).Lasts()) <= time.Second
	p.drop(e)
	if hasRunOut {
		delete(b.entries, id)
		return
	}
	e.touch(true)
	p.removed = append(p.removed, e)
}

func (p *page) add(e *entry) {
	e.page, p.entries[e.Fence] = p, e
	p.used += e.size
	e.touch(true)
}

func (p *page) drop(e *entry) {
	delete(p.entries, e.Fence)
	p.used -= e.size
}

// trimRenewals stores the true expiry of each renewed lock whose stored duration exceeds its
// remaining time by its spare, or by limit if that is less.
func (b *book) trimRenewals(limit time.Duration, now time.Time) {
	for _, e := range b.entries {
		if e.renewal > 0 && !e.hasEnded && millis(e.renewal-e.Left)+now.Sub(e.seen) >= min(e.spare, limit) {
			e.renewal = 0
			e.touch(false)
		}
	}
}

// keepRenewals treats the locks that an earlier leader has stored as held as still being renewed.
func (b *book) keepRenewals(held []wire.Restored) {
	for _, l := range held {
		if e := b.live(l.Fence); e != nil && !e.isStored() && !e.isHeld() && !e.IsCooldown() && l.Left >= e.Left {
			e.renewal, e.spare = l.Left, maxSpare
			e.touch(true)
		}
	}
}

// load notes that the witness has the given copies in p. Each lock that still exists must have an
// entry. Unless p is empty, it must be written once more, because this term can't rely on it yet.
func (b *book) load(p *page, copies []wire.Restored) {
	p.isLoaded = true
	for _, l := range copies {
		p.changed++
		e := b.live(l.Fence)
		if e == nil {
			b.entries[l.Fence] = p.noteEnded(l)
			continue
		}
		if predatesValue(l, e.Restored) {
			e.replaced = p.noteEnded(l)
			continue
		}
		if e.page != nil {
			p.duplicates = append(p.duplicates, e)
			continue
		}
		e.Holder, e.Since = l.Holder, l.Since
		if len(l.Value) == 0 { // p may have no room for it
			e.Value = nil
		}
		e.size = record.SizeOf(e.Restored)
		p.add(e)
	}
}

// noteEnded returns an entry for a copy that p must lose, so that a caller can wait for that.
func (p *page) noteEnded(l wire.Restored) *entry {
	e := &entry{PersistentLock: raftfsm.PersistentLock{Restored: l}, page: p, needs: p.changed, hasEnded: true}
	p.removed = append(p.removed, e)
	return e
}

// isLoaded reports whether all pages are loaded.
func (b *book) isLoaded() bool {
	return !slices.ContainsFunc(b.pages, func(p *page) bool { return !p.isLoaded })
}

// waiting returns the unplaced entries that a page could take now.
func (b *book) waiting() (all []*entry) {
	b.unplaced = slices.DeleteFunc(b.unplaced, func(e *entry) bool { return e.hasEnded || e.page != nil })
	isLoaded := b.isLoaded()
	for _, e := range b.unplaced {
		if e.size <= record.PageRoom && (isLoaded || !e.isFromEarlierTerm) {
			all = append(all, e)
		}
	}
	return all
}

// fill gives p those of the entries that fit, and returns the others. p may be nil.
func fill(p *page, all []*entry) (rest []*entry) {
	for _, e := range all {
		if p != nil && e.size <= p.room() {
			p.add(e)
		} else {
			rest = append(rest, e)
		}
	}
	return rest
}

// fillPages puts the entries into pages other than the record, and returns those that don't fit. It
// also reports whether the book should get another page.
func (b *book) fillPages(all []*entry) (rest []*entry, isCrowded bool) {
	for len(all) > 0 {
		smallest := slices.MinFunc(all, func(a, b *entry) int { return a.size - b.size })
		p := b.lightestFor(smallest)
		if p == nil {
			return all, true
		}
		isCrowded = p.used >= lightPage
		all = fill(p, all)
	}
	return nil, isCrowded
}

// lightestFor returns the first light page, or else the emptiest, among the loaded ones that have
// room for e. It returns nil if there is none.
func (b *book) lightestFor(e *entry) (best *page) {
	for _, p := range b.pages[1:] {
		switch {
		case !p.isLoaded || p.room() < e.size:
		case p.used < lightPage:
			return p
		case best == nil || p.used < best.used:
			best = p
		}
	}
	return best
}

// content returns what p should contain at the given time, without a stamp.
func (p *page) content(now time.Time) (content record.Page) {
	for _, id := range slices.Sorted(maps.Keys(p.entries)) {
		if e := p.entries[id]; e.isHeld() {
			content.Held = append(content.Held, e.copyAt(now))
		} else {
			content.Timed = append(content.Timed, e.copyAt(now))
		}
	}
	return content
}

// markSaved notes that the witness has p as of the given change.
func (b *book) markSaved(p *page, change uint64) {
	p.saved, p.exists = max(p.saved, change), true
	p.removed = slices.DeleteFunc(p.removed, func(e *entry) bool {
		if e.isStored() && b.entries[e.Fence] == e {
			delete(b.entries, e.Fence)
		}
		return e.isStored()
	})
}

// markLost notes that the witness may have lost its pages.
func (b *book) markLost() {
	for _, p := range b.pages {
		p.markLost()
	}
}

// markLost notes that the witness may have lost p.
func (p *page) markLost() {
	p.changed++
	for _, e := range p.entries {
		e.needs = p.changed
	}
}

// used implements Keeper.Used, for a store that allows the given number of further pages.
func (b *book) used(morePages int) float64 {
	var locks, size int
	for _, p := range b.pages {
		locks, size = locks+len(p.entries), size+p.used
	}
	if locks == 0 {
		return 0
	}
	average := size / locks
	free := morePages * (record.PageRoom / average)
	for _, p := range b.pages {
		free += max(0, p.room()) / average
	}
	return float64(locks) / float64(locks+free)
}

// extent returns the number of pages that the record must count. The empty pages at the end are
// left out, so that they don't slow down the next start.
func (b *book) extent() (pages int) {
	for _, p := range b.pages[1:] {
		if p.exists && (len(p.entries) > 0 || p.isDirty() || !p.isLoaded) {
			pages = p.number
		}
	}
	return pages
}
