package lockpages

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/wire"
)

// This file reads and writes the pages. A page has one call at a time, and a write carries all of
// its changes. A caller therefore waits for at most two writes, however many locks change.
//
// A store may also set a pace. The pages then take turns, so a caller waits for at most one write
// of each page, and the changes that arrive meanwhile share those writes.

const (
	// maxCalls limits the concurrent calls that callers may be waiting for, and maxBackground the
	// other calls. Each call needs a connection to a database.
	maxCalls      = 8
	maxBackground = 2
	// retryPause is the pause after a call has failed.
	retryPause = 250 * time.Millisecond
	// refusedAfter is how many calls for a new page must fail, each followed by a good heartbeat,
	// before we conclude that the store refuses the page. No error tells a refusal from an outage.
	refusedAfter = 3
	// refusedFor is how long we then wait before we ask again.
	refusedFor = 15 * time.Second
	// unknownVersion stands for a page's version after a write whose outcome is unknown.
	unknownVersion = "\x00"
)

// ErrNoLease is why a leader may not write a page.
var ErrNoLease = errors.New("the leader has no lease from the witness")

// calls tracks the Keeper's calls for pages. Keeper.mu guards it.
type calls struct {
	running, background int
	last                int // the page of the latest write; the others take turns from there
	verified            int // the page that verifyNextLocked has chosen last

	advancedAt time.Time // when a page was last loaded or written

	isPaced   bool // a write is waiting for the store's pace
	wantsPage bool // the latest locks have found no light page
	isGrowing bool
	refusal   error // why the store has refused another page, or nil
	refusedAt time.Time
	warnings  base.LogLimiter
}

// isAtLimit reports whether b can't get another page.
func (c *calls) isAtLimit(b *book) bool { return c.isRefused() || len(b.pages) > record.MaxPages }

// isRefused reports whether the store has recently refused another page.
func (c *calls) isRefused() bool { return c.refusal != nil && time.Since(c.refusedAt) < refusedFor }

// isAdvancing reports whether a page has just been loaded or written.
func (c *calls) isAdvancing() bool { return time.Since(c.advancedAt) < wire.ReleaseWait/4 }

// awaitsTurn reports whether the dirty page p only waits for the store's pace, or for the calls for
// other pages, which are succeeding.
func (c *calls) awaitsTurn(p *page) bool {
	isQueued := p.number > 0 && !p.isBusy && c.isAdvancing()
	return p.failure == nil && (c.isPaced || isQueued)
}

// startWritesLocked starts as many writes as the limits allow. Callers come first. It returns how
// long the next write must wait for the store's pace, or 0.
func (k *Keeper) startWritesLocked(ctx context.Context) (delay time.Duration) {
	c, pages := &k.calls, k.book.pages[1:]
	from := c.last
	for i := range pages {
		p := pages[(from+i)%len(pages)]
		if p.isBusy || !p.isDirty() || !p.isWritable() || !k.record.isStamped {
			continue
		}
		slots, isFree := k.slotsLocked(p.awaited > p.saved)
		if !isFree {
			continue
		}
		if delay := k.writeDelayLocked(); delay > 0 {
			return delay
		}
		c.last = p.number
		k.startLocked(ctx, p, slots, k.write)
	}
	return 0
}

// writeDelayLocked returns how long a write must wait for the store's pace. A shutdown has no time
// to wait, and writes each page only once or twice.
func (k *Keeper) writeDelayLocked() time.Duration {
	if k.isEnding {
		return 0
	}
	return k.witness.WriteDelay()
}

// startReadsLocked starts to load, verify and add pages, as far as the limits allow.
func (k *Keeper) startReadsLocked(ctx context.Context) {
	c, pages := &k.calls, k.book.pages[1:]
	for _, p := range pages {
		switch {
		case p.isBusy:
		case !p.isLoaded && c.running < maxCalls:
			k.startLocked(ctx, p, &c.running, k.load)
		case p.isLoaded && p.isDue && !p.isDirty():
			if slots, isFree := k.slotsLocked(false); isFree {
				k.startLocked(ctx, p, slots, k.verify)
			}
		}
	}
	mayGrow := !c.isGrowing && len(pages) < record.MaxPages && k.book.pages[len(pages)].exists
	if c.wantsPage && mayGrow && !c.isRefused() {
		c.isGrowing = true
		k.term.Go(func() { k.grow(ctx, len(pages)+1) }) // exits when ctx is done
	}
}

// slotsLocked returns the slots for a call, and reports whether one of them is free.
func (k *Keeper) slotsLocked(isAwaited bool) (slots *int, isFree bool) {
	c := &k.calls
	if isAwaited || k.isEnding {
		return &c.running, c.running < maxCalls
	}
	return &c.background, c.background < maxBackground
}

// startLocked runs a call for p on a goroutine of its own, which occupies one of the given slots.
func (k *Keeper) startLocked(ctx context.Context, p *page, slots *int, call func(context.Context, *page) error) {
	p.isBusy = true
	*slots++
	k.term.Go(func() { // exits when ctx is done
		err := call(ctx, p)
		k.locked(func() {
			p.failure = err
			k.notifyLocked()
		})
		if err != nil {
			k.warn(ctx, "long detached locks and cooldowns wait until the witness can store them; the leader will retry", err)
			_ = base.Sleep(ctx, retryPause, nil)
		}
		k.mu.Lock()
		defer k.mu.Unlock()
		p.isBusy = false
		*slots--
		base.Wake(k.work)
	})
}

// warn logs the failure of a call for a page, unless the heartbeats have the same trouble.
func (k *Keeper) warn(ctx context.Context, text string, err error) {
	isNews := ctx.Err() == nil && k.witness.Failure() == nil && k.witness.HasLease() && !k.term.HasEnded()
	if isNews && k.calls.warnings.Allow(time.Now(), text) {
		k.logger.Warn(text, "error", err)
	}
}

// confirm returns nil if the term still leads and has its lease. Every later leader then starts
// reading after this point.
func (k *Keeper) confirm(ctx context.Context) error {
	if err := k.term.Barrier(ctx); err != nil {
		return err
	}
	return k.checkLease()
}

func (k *Keeper) checkLease() error {
	if !k.witness.HasLease() {
		return cmp.Or(k.witness.Failure(), ErrNoLease)
	}
	return nil
}

// read returns a page, and a version that this term may overwrite.
func (k *Keeper) read(ctx context.Context, number int) (_ record.Page, version string, _ error) {
	content, version, err := k.witness.LoadPage(ctx, number)
	if err != nil {
		return content, "", err
	}
	return content, version, k.confirm(ctx)
}

// load reads a page of this cluster that an earlier term has written.
func (k *Keeper) load(ctx context.Context, p *page) error {
	content, version, err := k.read(ctx, p.number)
	if err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	p.version, k.calls.advancedAt = version, time.Now()
	if content.Series != k.record.series {
		k.logMissing(p)
		content = record.Page{}
		p.changed++
	}
	k.loadLocked(p, content.Locks(k.record.stamp(time.Now()).Uptime, 0))
	if !k.isEnding {
		k.book.keepRenewals(content.Held)
	}
	return nil
}

// write stores p over whatever the witness has. Only the goroutine that has set p.isBusy uses
// p.version.
func (k *Keeper) write(ctx context.Context, p *page) error {
	if err := k.checkLease(); err != nil {
		return err
	}
	for range 2 { // a deposed leader may have written once more
		if p.version == unknownVersion {
			_, version, err := k.read(ctx, p.number)
			if err != nil {
				return err
			}
			p.version = version
		}
		content, change := k.contentOf(p)
		next, err := k.witness.SwapPage(ctx, p.number, p.version, content)
		p.version = cmp.Or(next, unknownVersion)
		if err != nil {
			return err
		}
		if next != "" {
			return k.finishWrite(ctx, p, change)
		}
	}
	return fmt.Errorf("another process is writing %q", record.PageName(k.group, p.number))
}

func (k *Keeper) contentOf(p *page) (_ record.Page, change uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := time.Now()
	content := p.content(now)
	content.Stamp = k.record.stamp(now)
	return content, p.changed
}

func (k *Keeper) finishWrite(ctx context.Context, p *page, change uint64) error {
	if err := k.confirm(ctx); err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.book.markSaved(p, change)
	k.calls.advancedAt = time.Now()
	return nil
}

// grow adds an empty page to the book, unless the store refuses it.
//
// Invariant: the record only counts pages that could be both read and written, because the next
// cluster waits for every page that it counts. Kubernetes lets a process create a Lease that it may
// not read.
func (k *Keeper) grow(ctx context.Context, number int) {
	var version string
	refusal, err := Probe(ctx, func() (err error) { version, err = k.openPage(ctx, number); return err }, k.witness.AwaitHeartbeat)
	if err == nil && refusal == nil {
		err = k.confirm(ctx)
	}
	if err != nil {
		_ = base.Sleep(ctx, retryPause, nil)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	defer base.Wake(k.work)
	c := &k.calls
	c.isGrowing = false
	if err != nil {
		return
	}
	if c.refusal, c.refusedAt = refusal, time.Now(); refusal == nil {
		c.wantsPage = false
		p := k.book.addPage()
		p.isLoaded, p.version = true, version
	}
}

// openPage returns the version of a page that the book doesn't have yet. It creates a missing one,
// because a store may only refuse that.
func (k *Keeper) openPage(ctx context.Context, number int) (version string, err error) {
	if _, version, err = k.witness.LoadPage(ctx, number); err != nil || version != "" {
		return version, err
	}
	version, err = k.witness.SwapPage(ctx, number, "", record.Page{Series: k.record.series})
	return cmp.Or(version, unknownVersion), err
}

// Probe makes a call for a page that the store may refuse. It returns a failure if the witness is
// down.
func Probe(ctx context.Context, call func() error, awaitHeartbeat func(context.Context) error) (refusal, failure error) {
	for range refusedAfter {
		if refusal = call(); refusal == nil {
			break
		}
		if err := awaitHeartbeat(ctx); err != nil {
			return nil, err
		}
	}
	return refusal, nil
}
