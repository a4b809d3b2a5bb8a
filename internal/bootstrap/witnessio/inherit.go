package witnessio

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/wire"
)

// This file reads the previous cluster's detached locks from the record. listing.go writes them.

// inheritance is what a term's cluster has inherited from earlier ones.
type inheritance struct {
	mu    sync.Mutex // guards the fields below
	from  witness.Detached
	since time.Time // when from.Earlier was current; zero until it is known
}

// left returns what remains of the bound, and reports whether it is known.
func (i *inheritance) left() (_ wire.Bound, isKnown bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.since.IsZero() {
		return wire.Bound{}, false
	}
	return i.from.Earlier.After(time.Since(i.since)), true
}

// set stores the inheritance as of the given time, unless it is known already.
func (i *inheritance) set(from witness.Detached, since time.Time) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.since.IsZero() {
		i.from, i.since = from, since
	}
}

// keepMargins copies the margins to d, the next listing.
func (i *inheritance) keepMargins(d *witness.Detached, isUnchanged func(fence uint64) bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if d.Earlier != (wire.Bound{}) {
		d.EarlierMargin = i.from.EarlierMargin
	}
	for _, was := range i.from.Named {
		at := slices.IndexFunc(d.Named, func(l witness.NamedLock) bool { return l.Fence == was.Fence })
		if at >= 0 && isUnchanged(was.Fence) {
			d.Named[at].Margin = was.Margin
		}
	}
}

// inherit restores the locks that the record names if they are another cluster's, and returns the
// bound for all others. It only looks at the record until it has succeeded once in term.
func (w *Witness) inherit(ctx context.Context, term *leader.Term, seen witness.ObservedRecord) (wire.Bound, error) {
	i := &w.locksOf(term).inherited
	if bound, isKnown := i.left(); isKnown {
		return bound, nil
	}
	if seen.Detached.Cluster == term.View().Cluster() {
		i.set(seen.Detached, seen.At)
	} else {
		d := seen.Detached.Inherit(w.cfg.WallClock())
		if err := restoreNamed(ctx, term, &d); err != nil {
			return wire.Bound{}, err
		}
		i.set(d, time.Now())
	}
	bound, _ := i.left()
	return bound, nil
}

// restoreNamed restores the locks that d names. If a server is too old for that, it raises d's
// bound instead, which at least keeps other detached locks away.
func restoreNamed(ctx context.Context, term *leader.Term, d *witness.Detached) error {
	_, err := term.Restore(ctx, witness.WithoutMargins(d.Named))
	if !errors.Is(err, leader.ErrOldServer) {
		for i := range d.Named {
			d.Named[i].Margin += leader.RestoreSlack
		}
		return err
	}
	var lost witness.Detached
	for _, l := range d.Named {
		lost.Cover(time.Duration(l.Lasts()) * time.Millisecond)
	}
	*d = witness.Detached{Earlier: d.Earlier.Merge(lost.Unnamed)}
	return nil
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
