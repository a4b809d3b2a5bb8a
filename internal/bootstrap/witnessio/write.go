package witnessio

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"

	"github.com/godistlock/distlock/internal/bootstrap/witness"
)

// Several processes write the record, and a write can give a lease. So each write is a
// compare-and-swap of the version that its writer has judged.
//
// This file is the only writer of the record. witness/state.go says which changes are legal.

var (
	errRecordChanged = errors.New("another process has changed the record of the witness")
	errOtherCluster  = errors.New("the record of the witness names another cluster")
)

// write is a change that a process wants to make. The zero value changes nothing.
type write struct {
	witness.Change
	times        witness.Times // of the lease; zero for those of the Config
	acknowledged func()        // may be nil; see call
}

// replace makes the change next if it is legal, and the witness still has was. It returns nil only
// if the store has acknowledged that in time.
//
// A new beat that names a running cluster gives a lease. That counts from before the call, because
// others may read the beat before the call returns.
func (w *Witness) replace(ctx context.Context, was witness.Seen, next write) error {
	if next.Transition == witness.NoTransition {
		return nil
	}
	if !next.IsLegal(was) {
		w.distrustSeen() // the next round must read, so that the Host learns of the other cluster
		return errOtherCluster
	}
	if err := w.makeRoom(ctx); err != nil {
		return err
	}
	r := next.Record
	isNewBeat := !next.Transition.KeepsBeat()
	if isNewBeat {
		r.Beat = was.Beat + 1
		r.Stamp = w.newStamp()
	}
	began := w.cfg.Clock.Now()
	c, _ := w.newCall(swapCall)
	c.acknowledged = func() {
		if isNewBeat && !r.Vacant() {
			w.Lease.Extend(began, r.Lease(cmp.Or(next.times, w.settings().Times())))
		}
		if next.acknowledged != nil {
			next.acknowledged()
		}
	}
	w.client.swap(c, was.Version, r, w.ending(c))
	return w.await(ctx, c, nil)
}

func (w *Witness) newStamp() uint32 {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calls.ownStamp = rand.Uint32()
	return w.calls.ownStamp
}

// update makes the change that plan returns for the stored record. Unless that is known, update
// first calls readAndReconcile. If another process writes meanwhile, update tries again, at most
// attempts times in all.
func (w *Witness) update(ctx context.Context, attempts int, plan func(was witness.Seen) (write, error)) error {
	var refused []string // versions
	for {
		if !w.isUpToDate() {
			if err := w.readAndReconcile(ctx); err != nil {
				return err
			}
		}
		was := w.LastSeen()
		switch {
		case slices.Contains(refused, was.Version):
			return w.fail(&call{isSwap: true, results: w.results()}, errors.New("its Swap refuses the version that its Load returns"), callHasEnded)
		case len(refused) == attempts:
			return errRecordChanged
		}
		next, err := plan(was)
		if err != nil {
			return err
		}
		if err := w.replace(ctx, was, next); !errors.Is(err, errRecordChanged) {
			return err
		}
		refused = append(refused, was.Version)
	}
}

// writeOf returns the write with which a process of the cluster by stores r.
func writeOf(t witness.Transition, by witness.Cluster, r witness.Record) write {
	return write{Change: witness.Change{Transition: t, By: by, Record: r}}
}
