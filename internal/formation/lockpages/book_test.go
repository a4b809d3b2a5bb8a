package lockpages

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

var began = time.Unix(1767323000, 0)

// detached returns a lock whose timer was set by the log entry armed.
func detached(id, armed uint64, left time.Duration) raftfsm.PersistentLock {
	l := wire.Restored{Keys: []string{"k"}, Fence: id, Check: wire.UUID{7}, Left: left.Milliseconds()}
	return raftfsm.PersistentLock{Restored: l, Armed: armed}
}

// loadedBook returns a book with the given number of empty pages.
func loadedBook(pages int) *book {
	b := newBook(pages)
	for _, p := range b.pages {
		b.load(p, nil)
	}
	return b
}

// bookWith returns a book that has stored l in its only page.
func bookWith(l raftfsm.PersistentLock) (*book, *page, *entry) {
	b := loadedBook(1)
	p, e := b.pages[1], b.put(l, began)
	b.fillPages(b.waiting())
	b.markSaved(p, p.changed)
	return b, p, e
}

// A write is what a change of a lock means for its page.
type write string

const (
	noWrite    write = "no write"
	background write = "a write in the background"
	awaited    write = "a write that the caller waits for"
)

func writeFor(e *entry) write {
	switch {
	case !e.isStored():
		return awaited
	case e.page.isDirty():
		return background
	}
	return noWrite
}

func TestWhichChangesNeedAWrite(t *testing.T) {
	const minute, margin = time.Minute, renewalMargin * time.Millisecond
	first, renewed := detached(1, 1, 5*minute), detached(1, 2, 5*minute)
	downgraded, cooling, attached := renewed, detached(1, 3, minute), detached(1, 0, 2*minute)
	downgraded.Mode, cooling.Check, attached.Check = wire.Shared, wire.NoHandle, wire.NoHandle
	type locks = []raftfsm.PersistentLock
	for name, c := range map[string]struct {
		versions locks // all but the last are stored
		want     write
		isHeld   bool
		left     time.Duration // of the copy, 10 s after the last change
	}{
		"time passes":              {locks{first, detached(1, 1, minute)}, noWrite, false, 290 * time.Second},
		"the first renewal":        {locks{first, renewed}, awaited, true, 5*minute + margin},
		"a later one":              {locks{first, renewed, detached(1, 3, 5*minute+margin)}, noWrite, true, 5*minute + margin},
		"a longer one":             {locks{first, renewed, detached(1, 3, 6*minute)}, awaited, true, 6*minute + margin},
		"a slightly shorter one":   {locks{first, renewed, detached(1, 3, 3*minute)}, noWrite, true, 5*minute + margin},
		"a much shorter one":       {locks{first, renewed, detached(1, 3, minute)}, background, true, minute + margin},
		"a downgrade":              {locks{first, renewed, downgraded}, awaited, true, 5*minute + margin},
		"the cooldown begins":      {locks{first, renewed, cooling}, awaited, false, 50 * time.Second},
		"it is adopted":            {locks{first, renewed, attached}, awaited, true, 2 * minute},
		"it is detached":           {locks{attached, renewed}, awaited, false, 290 * time.Second},
		"only the leader ends one": {locks{attached, detached(1, 2, time.Second)}, awaited, false, time.Millisecond},
	} {
		b, p, e := bookWith(c.versions[0])
		for _, l := range c.versions[1:] {
			b.markSaved(p, p.changed)
			b.put(l, began)
		}
		content := p.content(began.Add(10 * time.Second))
		isHeld, left := len(content.Held) == 1, millis(append(content.Held, content.Timed...)[0].Left)
		if got := writeFor(e); got != c.want || isHeld != c.isHeld || left != c.left {
			t.Errorf("%s: got %s of %v, held: %t; want %s of %v, held: %t", name, got, left, isHeld, c.want, c.left, c.isHeld)
		}
	}
}

func TestAnEntryKeepsItsHolderAfterTheSessionHasEnded(t *testing.T) {
	l := detached(1, 1, time.Hour)
	l.Holder, l.Since = "web-1", 1234
	b, _, e := bookWith(l)
	if b.put(detached(1, 2, time.Hour), began); e.Holder != "web-1" || e.Since != 1234 {
		t.Errorf("got %+v, want web-1 since 1234", e.Restored)
	}
}

func TestACopyFromBeforeTheValueIsReplaced(t *testing.T) {
	attached, withValue := detached(1, 0, time.Minute), detached(1, 2, time.Second)
	attached.Check, withValue.Value = wire.NoHandle, []byte("sealed")
	for name, detach := range map[string]func() (*book, *entry){
		"in this term": func() (*book, *entry) {
			b, _, _ := bookWith(attached)
			return b, b.put(withValue, began)
		},
		"in an earlier term": func() (*book, *entry) {
			b := newBook(1)
			e := b.put(withValue, began)
			b.load(b.pages[1], []wire.Restored{attached.Restored})
			return b, e
		},
	} {
		b, e := detach()
		p := b.pages[1]
		if e.replaced == nil || e.replaced.page != p || e.replaced.isStored() {
			t.Fatalf("%s: got the replaced entry %+v, want one that waits for its page", name, e.replaced)
		}
		b.fillPages(b.waiting())
		if got := p.content(began); len(got.Held) > 0 || len(got.Timed) != 1 || string(got.Timed[0].Value) != "sealed" {
			t.Errorf("%s: got the page %+v, want only the copy with the value", name, got)
		}
		if b.markSaved(p, p.changed); !e.replaced.isStored() || b.live(1) != e {
			t.Errorf("%s: got the entry %+v after the write, want the new one alone", name, b.live(1))
		}
	}
}

func TestAWriteOnlyStoresTheChangesBeforeIt(t *testing.T) {
	b, p, e := bookWith(detached(1, 1, time.Hour))
	b.put(detached(1, 2, time.Hour), began)
	inFlight := p.changed
	b.put(detached(1, 3, 2*time.Hour), began)
	if b.markSaved(p, inFlight); writeFor(e) != awaited {
		t.Errorf("after an earlier write: got %s, want %s", writeFor(e), awaited)
	}
	if b.markSaved(p, p.changed); writeFor(e) != noWrite {
		t.Errorf("after the latest write: got %s, want %s", writeFor(e), noWrite)
	}
	if b.markLost(); writeFor(e) != awaited {
		t.Errorf("after the witness has lost it: got %s, want %s", writeFor(e), awaited)
	}
}

func TestALockThatIsNoLongerRenewedGetsItsTrueExpiry(t *testing.T) {
	b, p, e := bookWith(detached(1, 1, time.Hour))
	const interval = time.Minute
	const spare = spareRenewals * interval
	renewed := began.Add(interval)
	b.put(detached(1, 2, time.Hour), renewed)
	b.markSaved(p, p.changed)
	if b.trimRenewals(maxSpare, renewed.Add(2*interval)); writeFor(e) != noWrite {
		t.Errorf("soon after a renewal: got %s, want %s", writeFor(e), noWrite)
	}
	now := renewed.Add(spare)
	b.trimRenewals(maxSpare, now)
	if timed := p.content(now).Timed; writeFor(e) != background || len(timed) != 1 || millis(timed[0].Left) != time.Hour-spare {
		t.Errorf("got %s of %+v, want %s of %v", writeFor(e), timed, background, time.Hour-spare)
	}
	if b.put(detached(1, 3, time.Hour), now); writeFor(e) != awaited {
		t.Errorf("after the next renewal: got %s, want %s", writeFor(e), awaited)
	}
}

func TestANewLeaderGoesOnWithRenewals(t *testing.T) {
	b, held := newBook(1), detached(1, 1, time.Hour).Restored
	p, e := b.pages[1], b.put(detached(1, 1, 59*time.Minute), began)
	b.load(p, []wire.Restored{held})
	b.keepRenewals([]wire.Restored{held})
	b.markSaved(p, p.changed)
	if b.put(detached(1, 2, time.Hour), began); writeFor(e) != noWrite {
		t.Errorf("got %s, want %s", writeFor(e), noWrite)
	}
}

func TestRemovalNeedsAWriteUnlessTheCopyExpires(t *testing.T) {
	for name, c := range map[string]struct {
		armed uint64
		after time.Duration
		want  write
	}{
		"unlocked":            {1, time.Minute, awaited},
		"expired":             {1, time.Hour, noWrite},
		"held by its session": {0, time.Hour, awaited},
	} {
		b, p, e := bookWith(detached(1, c.armed, time.Hour))
		b.remove(1, began.Add(c.after))
		if got := writeFor(e); got != c.want || b.live(1) != nil || (b.entries[1] != nil) != (got == awaited) {
			t.Errorf("%s: got %s and the entry %+v, want %s, and an ended entry only until then", name, got, b.entries[1], c.want)
		}
		if b.markSaved(p, p.changed); len(b.entries)+len(p.entries)+len(p.removed)+p.used != 0 {
			t.Errorf("%s: got %+v and %+v, want an empty book and page", name, b, p)
		}
	}
}

func TestPagesFillEvenlyAndNeverOverflow(t *testing.T) {
	b := loadedBook(2)
	l := detached(1, 1, time.Hour)
	l.Keys = []string{strings.Repeat("k", 100)}
	perPage := record.PageRoom / record.SizeOf(l.Restored)
	for i := range 2*perPage + 1 {
		e := &entry{PersistentLock: l, size: record.SizeOf(l.Restored)}
		e.Fence = uint64(i + 1)
		first, second := b.pages[1].used, b.pages[2].used
		want := b.pages[1]
		if first >= lightPage && (second < lightPage || second < first) {
			want = b.pages[2]
		}
		if i == 2*perPage {
			want = nil
		}
		rest, isCrowded := b.fillPages([]*entry{e})
		if e.page != want || (len(rest) == 1) != (want == nil) || isCrowded != (min(first, second) >= lightPage) {
			t.Fatalf("with %d and %d bytes in the pages: got the page %p, %d left over and crowded: %t, want %p", first, second, e.page, len(rest), isCrowded, want)
		}
	}
}

func TestWhichLocksWaitForAPage(t *testing.T) {
	b := newBook(2)
	b.load(b.pages[0], nil)
	b.load(b.pages[1], nil)
	huge := detached(4, 1, time.Hour)
	huge.Keys = []string{strings.Repeat("k", record.PageRoom)}
	inherited, fresh := b.put(detached(1, 1, time.Hour), began), b.put(detached(2, 1, time.Hour), began)
	inherited.isFromEarlierTerm = true
	b.put(detached(3, 1, time.Hour), began)
	b.remove(3, began)
	b.put(huge, began)
	if got, want := b.waiting(), []*entry{fresh}; !reflect.DeepEqual(got, want) {
		t.Errorf("while a page may have the inherited lock: got %v, want %v", got, want)
	}
	b.load(b.pages[2], nil)
	if got, want := b.waiting(), []*entry{inherited, fresh}; !reflect.DeepEqual(got, want) {
		t.Errorf("with all pages: got %v, want %v", got, want)
	}
}

func TestALoadedCopyIsNeitherTrustedNorDropped(t *testing.T) {
	b, l := newBook(2), detached(1, 1, time.Hour)
	first, second, e := b.pages[1], b.pages[2], b.put(l, began)
	b.load(first, []wire.Restored{l.Restored})
	b.load(second, []wire.Restored{l.Restored, detached(2, 1, time.Hour).Restored})
	if e.page != first || e.isStored() || !first.isWritable() || second.isWritable() {
		t.Errorf("got the page %d, stored: %t, writable: %t and %t; want 1, false, true and false", e.page.number, e.isStored(), first.isWritable(), second.isWritable())
	}
	if ended := b.entries[2]; b.live(2) != nil || ended.page != second || writeFor(ended) != awaited {
		t.Errorf("for the copy of an ended lock, got %+v, want %s", ended, awaited)
	}
	b.markSaved(first, first.changed)
	if got := second.content(began); !second.isWritable() || len(got.Timed)+len(got.Held) > 0 {
		t.Errorf("once the first copy is stored, got %+v, writable: %t; want an empty page and true", got, second.isWritable())
	}
}

func TestTheRecordCountsPagesUpToTheLastThatMayHaveALock(t *testing.T) {
	b := newBook(3)
	want := func(when string, pages int) {
		t.Helper()
		if got := b.extent(); got != pages {
			t.Errorf("%s: got %d pages, want %d", when, got, pages)
		}
	}
	want("before loading", 3)
	for _, p := range b.pages {
		b.load(p, nil)
	}
	want("with empty pages", 0)
	fill(b.pages[2], []*entry{b.put(detached(1, 1, time.Hour), began)})
	want("with a lock", 2)
	added := b.addPage()
	b.load(added, nil)
	fill(added, []*entry{b.put(detached(2, 1, 2*time.Hour), began)})
	want("before a new page exists", 2)
	b.markSaved(added, added.changed)
	want("once it does", 4)
	b.remove(2, began)
	want("while it still has an ended lock", 4)
	b.markSaved(added, added.changed)
	want("after that", 2)
}

func TestACopyThatWasStoredWithoutItsValueStaysSo(t *testing.T) {
	b, l := newBook(1), detached(1, 1, time.Hour)
	stored := l.Restored
	l.Value = make([]byte, wire.MaxValue)
	b.put(l, began)
	p := b.pages[1]
	b.load(p, []wire.Restored{stored})
	l.Armed++
	if e := b.put(l, began); e.Value != nil || p.used != record.SizeOf(stored) {
		t.Errorf("got a value of %d bytes, and %d used, want none and %d", len(e.Value), p.used, record.SizeOf(stored))
	}
}
