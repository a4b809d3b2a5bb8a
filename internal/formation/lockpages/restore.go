package lockpages

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/wire"
)

// Each term begins with what its first heartbeat has kept of the record. If that describes an
// earlier cluster, the term reads all pages and restores their locks. Otherwise the state machine
// has the locks already, and the pages are loaded while new locks are being stored.

// start is how far a term has got with what it found in the record. Keeper.mu guards it.
type start struct {
	found   record.Detached
	foundAt time.Time // zero until the first heartbeat is stored

	failure    error // why the pages can't be read, or nil
	isRestored bool  // the locks in the record and in the intact pages are restored
	unknown    error // why any key may be held, until that has passed or an operator gives up
	isOpen     bool  // the record may describe this cluster

	lastOfEarlierTerms uint64 // no lock with a higher token is in an earlier term's pages

	shortEnd time.Time // when the earlier cluster's short locks have expired
}

// begin notes that the witness has stored a heartbeat with d.
func (k *Keeper) begin(d record.Detached) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.start.foundAt.IsZero() {
		return
	}
	s, view := &k.start, k.term.View()
	s.found, s.foundAt = d, time.Now()
	date, _ := k.witness.Dates()
	if view.IsNew() {
		s.shortEnd = s.foundAt.Add(d.Short - d.Idle(date))
	}
	k.record.zero = s.foundAt.Add(-d.UptimeAt(date))
	k.notifyLocked()
	base.Wake(k.work)
}

// HasBegun reports whether the term's first heartbeat is stored.
func (k *Keeper) HasBegun() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return !k.start.foundAt.IsZero()
}

// A loadedPage is a page of the earlier cluster.
type loadedPage struct {
	copies    []wire.Restored
	version   string
	isMissing bool
	// hasLocks includes expired ones. They must be erased, because a held lock's time would start
	// again at the next failure.
	hasLocks bool
}

// restore waits for the first heartbeat, restores the earlier cluster's locks, and opens the book.
// It retries until it succeeds or ctx is done.
func (k *Keeper) restore(ctx context.Context) error {
	for !k.HasBegun() {
		if err := base.Sleep(ctx, base.Idle, k.work); err != nil {
			return err
		}
	}
	d, view := k.start.found, k.term.View()
	switch {
	case d.Cluster == view.Cluster():
		k.open(d, []loadedPage{{copies: d.Named}})
		return nil
	case !view.IsNew(): // a running cluster has added the witness
		k.locked(func() { k.start.found.IsComplete = false })
		k.open(record.Detached{}, []loadedPage{{}})
		return nil
	}
	pages, err := k.loadAll(ctx, d)
	if err != nil {
		return err
	}
	if err := k.commitStandIns(ctx, pages); err != nil {
		return err
	}
	if err := k.awaitUnknown(ctx, d, pages); err != nil {
		return err
	}
	k.open(d, pages)
	return nil
}

// retry repeats a call to the witness until it succeeds or ctx is done.
func (k *Keeper) retry(ctx context.Context, call func() error) error {
	for {
		err := call()
		k.locked(func() { k.start.failure = err })
		if err == nil {
			return nil
		}
		if err := base.Sleep(ctx, retryPause, nil); err != nil {
			return err
		}
	}
}

// loadAll reads the pages of d concurrently. The record itself is page 0.
func (k *Keeper) loadAll(ctx context.Context, d record.Detached) ([]loadedPage, error) {
	date, _ := k.witness.Dates()
	idle := k.start.found.Idle(date)
	pages := make([]loadedPage, d.Pages+1)
	pages[0].copies = wire.Remaining(d.Named, idle)
	var last atomic.Int64 // the last page that a reader has taken
	readers := min(d.Pages, maxCalls)
	done := make(chan struct{}, readers)
	for range readers {
		k.term.Go(func() { // exits when ctx is done
			defer func() { done <- struct{}{} }()
			for n := int(last.Add(1)); n <= d.Pages && ctx.Err() == nil; n = int(last.Add(1)) {
				_ = k.retry(ctx, func() error { // only fails if ctx is done
					content, version, err := k.witness.LoadPage(ctx, n)
					pages[n] = loadedPage{version: version, isMissing: content.Series != d.Series, hasLocks: len(content.Held)+len(content.Timed) > 0}
					if !pages[n].isMissing {
						pages[n].copies = content.Locks(time.Since(k.record.zero), idle)
					}
					return err
				})
			}
		})
	}
	for range readers {
		<-done
	}
	if d.Pages == 0 {
		return pages, nil
	}
	return pages, k.retry(ctx, func() error { return k.confirm(ctx) })
}

// commitStandIns commits a stand-in for each lock of the given pages.
func (k *Keeper) commitStandIns(ctx context.Context, pages []loadedPage) error {
	var locks []wire.Restored
	for _, p := range pages {
		locks = append(locks, p.copies...)
	}
	if len(locks) == 0 {
		return nil
	}
	k.openValues(locks)
	if err := k.await(ctx, func() (bool, error) { return k.term.View().Open(), nil }); err != nil {
		return err
	}
	return k.term.Restore(ctx, locks)
}

// openValues replaces the sealed values of locks. It drops those that no secret opens.
func (k *Keeper) openValues(locks []wire.Restored) {
	dropped := 0
	for i, l := range locks {
		if locks[i].Value = k.sealer.open(l); locks[i].Value == nil && len(l.Value) > 0 {
			dropped++
		}
	}
	if dropped > 0 {
		k.logger.Warn("detached locks are restored without their values, because another secret has sealed those; "+
			"to keep them, change the secret in rolling updates", "locks", dropped)
	}
}

// awaitUnknown follows commitStandIns. If d and its pages lack some of the earlier cluster's locks,
// it blocks until those have expired, or an operator gives them up. A missing page has no expiry.
func (k *Keeper) awaitUnknown(ctx context.Context, d record.Detached, pages []loadedPage) error {
	var missing []string
	for n, p := range pages {
		if p.isMissing {
			missing = append(missing, record.PageName(k.group, n))
		}
	}
	earliest, latest := k.witness.Dates()
	left := d.UnknownFor(earliest)
	expiry := time.Now().Add(left)
	var unknown error
	switch {
	case len(missing) > 0:
		unknown = missingError(missing)
	case left > 0:
		unknown = boundError(latest.Add(left))
	}
	k.locked(func() {
		k.start.isRestored, k.start.unknown = true, unknown
		k.start.found.IsComplete = d.IsComplete && unknown == nil
		k.notifyLocked()
	})
	if unknown != nil {
		k.logger.Error("this cluster grants no locks: " + unknown.Error())
	}
	return k.await(ctx, func() (bool, error) {
		if len(missing) == 0 && !time.Now().Before(expiry) {
			k.start.unknown = nil
		}
		return k.start.unknown == nil, nil
	})
}

func boundError(end time.Time) error {
	return fmt.Errorf("the previous cluster may have left detached locks and cooldowns that it didn't store, and that last until %s; "+
		"once their work has stopped, run Reform to go on sooner", end.UTC().Format(time.RFC3339))
}

func missingError(names []string) error {
	more := ""
	if len(names) > 1 {
		more = fmt.Sprintf(" and %d more", len(names)-1)
	}
	return fmt.Errorf("the witness has lost the page %q%s, with long detached locks and cooldowns that may still be held; "+
		"once their work has stopped, run Reform to go on without them", names[0], more)
}

// open makes the book follow the state from now on. d is what the record says, and the given pages
// are loaded already.
func (k *Keeper) open(d record.Detached, loaded []loadedPage) {
	k.mu.Lock()
	defer k.mu.Unlock()
	defer k.notifyLocked()
	k.start.isRestored, k.start.isOpen = true, true
	if k.term.View().Durable() {
		return
	}
	k.book = newBook(d.Pages)
	k.touched.take() // starts collecting changes, which must precede the view
	view, now := k.term.View(), time.Now()
	k.sessionTTL, _ = k.term.Replica.FSM.SessionTTL()
	k.start.lastOfEarlierTerms = k.term.InheritedFence()
	for l := range view.PersistentLocks {
		if e := k.considerLocked(view, l); e != nil {
			e.isFromEarlierTerm = l.Fence <= k.start.lastOfEarlierTerms
			if !k.start.found.IsComplete {
				k.backlog[l.Fence] = e
			}
		}
	}
	for n, l := range loaded {
		p := k.book.pages[n]
		p.version = l.version
		k.loadLocked(p, l.copies)
		if l.isMissing || l.hasLocks {
			p.changed++
		}
	}
	k.book.takeArrivals() // those aren't new
	r := &k.record
	r.series = cmp.Or(d.Series, wire.NewUUID())
	if d.Cluster == view.Cluster() { // callers may rely on an earlier leader's word
		r.short.note(d.Short, now)
	}
}

// A Wait is why a new cluster must not make its first grant yet.
type Wait struct {
	Reason    error
	IsBlocked bool // time alone won't end the wait
}

// AwaitReadyToGrant blocks until the earlier cluster's long locks are restored, or ctx is done. The
// result is zero if they are, and its short locks have expired.
func (k *Keeper) AwaitReadyToGrant(ctx context.Context) (w Wait) {
	_ = k.await(ctx, func() (bool, error) { // w says why it has given up
		s := &k.start
		switch failure := cmp.Or(s.failure, k.witness.Failure()); {
		case s.isOpen && time.Now().Before(s.shortEnd):
			w = Wait{Reason: errors.New("the previous cluster's short detached locks and cooldowns must expire first; no action is needed")}
		case s.isOpen:
			w = Wait{}
		case s.unknown != nil:
			w = Wait{s.unknown, true}
		case failure != nil:
			w = Wait{fmt.Errorf("the previous cluster's detached locks and cooldowns must be restored first: %w", failure), true}
		default:
			w = Wait{Reason: errors.New("the previous cluster's detached locks and cooldowns are being restored; no action is needed")}
		}
		return s.isOpen || w.IsBlocked, nil
	})
	return w
}

// UnknownLocks returns an error that says which unknown locks the cluster is waiting for, or nil.
func (k *Keeper) UnknownLocks() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.start.unknown
}

// ShortLocksEnd returns when the earlier cluster's short locks will have expired. It is zero until
// the term's first heartbeat is stored.
func (k *Keeper) ShortLocksEnd() time.Time {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.start.shortEnd
}

// AwaitRestored blocks until the witness's locks are restored, and reports whether those are all
// of the earlier cluster's long locks. If so, a survivor's report can only be out of date.
func (k *Keeper) AwaitRestored(ctx context.Context) (isComplete bool, _ error) {
	err := k.await(ctx, func() (bool, error) {
		isComplete = k.start.found.IsComplete
		return k.start.isRestored, nil
	})
	return isComplete, err
}

// GiveUp acts on an operator's word that no holder of an unknown lock is still working. It ends the
// wait for them, and reports whether there was one.
func (k *Keeper) GiveUp() (hadWait bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	hadWait, k.start.unknown = k.start.unknown != nil, nil
	k.notifyLocked()
	return hadWait
}
