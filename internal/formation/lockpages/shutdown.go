package lockpages

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/wire"
)

// A cluster that shuts down cleanly stores its short locks too, and the true expiry of those that
// were being renewed. The next cluster then needn't wait for anything.

// MaxFlush is how long a shutdown waits for the pages. Its caller gives up after base.CallTimeout.
const MaxFlush = base.CallTimeout / 2

// Flush stores all locks of a cluster that is about to terminate, as far as it can within MaxFlush.
//
// Invariant: the cluster doesn't terminate if Flush fails. The term then has yet to learn what the
// witness stores, and the record of a clean shutdown would drop those locks.
func (k *Keeper) Flush(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, MaxFlush)
	defer cancel()
	if err := k.awaitBook(ctx); err != nil {
		return fmt.Errorf("the leader has not read the stored locks yet: %w", err)
	}
	k.locked(func() {
		k.isEnding = true
		k.verifyUpToLocked(k.book.extent())
		k.followAllLocked()
	})
	base.Wake(k.work)
	_ = k.await(ctx, func() (bool, error) { // Last covers what is left
		b := k.book
		isPlaced := !slices.ContainsFunc(b.waiting(), func(e *entry) bool { return !k.hasNoRoomLocked(e) })
		needsCall := func(p *page) bool { return !p.isLoaded || p.isDirty() || p.isDue }
		return isPlaced && !slices.ContainsFunc(b.pages[1:], needsCall), k.witness.Failure()
	})
	return nil
}

// followAllLocked adds every lock to the book, with its true expiry.
func (k *Keeper) followAllLocked() {
	k.followTouchedLocked()
	view := k.term.View()
	for l := range view.PersistentLocks {
		k.considerLocked(view, l)
	}
	k.book.trimRenewals(0, time.Now())
}

// Last returns the locks for the record of a clean shutdown. Flush must have succeeded, and the
// cluster must have terminated.
func (k *Keeper) Last() record.Detached {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.hasEnded = true
	k.followAllLocked()
	fill(k.book.pages[0], k.book.waiting())

	now, view := time.Now(), k.term.View()
	p := promise{pages: k.book.extent()}
	for l := range view.PersistentLocks {
		e := k.book.live(l.Fence)
		switch lasts := millis(l.Lasts()); {
		case e == nil && jobs.StoresState(view, l.Restored):
		case e != nil && (e.isStored() || e.page == k.book.pages[0]):
		case lasts <= wire.ShortLimit:
			p.short = max(p.short, lasts)
		default: // its caller may only have learned of an earlier, short expiry
			p.short = max(p.short, k.record.short.at(now))
		}
	}
	return k.describeLocked(p, 0, now)
}
