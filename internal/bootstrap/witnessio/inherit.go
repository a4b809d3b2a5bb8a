package witnessio

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/wire"
)

// This file reads the previous cluster's detached locks from the record. listing.go writes them.

// inheritance is the bound for which a term's callers must wait.
type inheritance struct {
	mu    sync.Mutex // guards the fields below
	bound wire.Bound
	since time.Time // when bound was current; zero until it is known
}

// left returns what remains of the bound, and reports whether it is known.
func (i *inheritance) left() (_ wire.Bound, isKnown bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.since.IsZero() {
		return wire.Bound{}, false
	}
	return i.bound.After(time.Since(i.since)), true
}

// set stores the bound as of the given time, unless it is known already.
func (i *inheritance) set(bound wire.Bound, since time.Time) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.since.IsZero() {
		i.bound, i.since = bound, since
	}
}

// inherit restores the locks that the record names if they are another cluster's, and returns the
// bound for all others. It only looks at the record until it has succeeded once in term.
func (w *Witness) inherit(ctx context.Context, term *leader.Term, seen witness.ObservedRecord) (wire.Bound, error) {
	i := &w.locksOf(term).inherited
	if bound, isKnown := i.left(); isKnown {
		return bound, nil
	}
	if d := seen.Detached; d.Cluster == term.View().Cluster() {
		i.set(d.Earlier, seen.At)
	} else {
		locks, bound := d.Inherit(w.cfg.WallClock())
		switch _, err := term.Restore(ctx, locks); {
		case errors.Is(err, leader.ErrOldServer): // the bound at least keeps other detached locks away
			var lost witness.Detached
			for _, l := range locks {
				lost.Cover(time.Duration(l.Lasts()) * time.Millisecond)
			}
			bound = bound.Merge(lost.Unnamed)
		case err != nil:
			return wire.Bound{}, err
		}
		i.set(bound, time.Now())
	}
	bound, _ := i.left()
	return bound, nil
}

// Bound handles wire.CallBound. It fails until the leader has seen its own cluster in the record.
func (w *Witness) Bound(ctx context.Context, term *leader.Term) (wire.Bound, error) {
	view, seen := term.View(), w.LastSeen()
	// A follower rarely reads the record, so a new leader's last look may predate the first grant.
	isCurrent := seen.At.After(term.Began) || seen.Detached.Cluster == view.Cluster()
	switch {
	case !view.Witnessed() || !w.IsConfigured():
		return wire.Bound{}, nil
	case seen.OwningCluster() != view.Cluster() || !isCurrent:
		return wire.Bound{}, errors.New("the leader has not read the witness record yet")
	}
	return w.inherit(ctx, term, seen)
}

// BoundLeft returns for how much longer some of term's callers may have to wait for the bound.
func (w *Witness) BoundLeft(term *leader.Term) time.Duration {
	bound, _ := w.locksOf(term).inherited.left()
	return bound.Left()
}
