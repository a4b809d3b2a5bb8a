package bootstrap

import (
	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/bootstrap/witnessio"
)

// This file lets package bootstrap_test take single steps of a Witness.

// IdleWith returns a second Witness for the same node, which uses store. Its loops do not run.
func (w *Witness) IdleWith(store witnessio.Store) *Witness {
	e := w.env
	e.cfg.Witness = store
	e.cfg.WitnessTimeout = witness.MinTimeout
	e.cfg.Clock = base.MonotonicClock()
	return &Witness{
		env: e, identity: w.identity, raft: w.raft, ended: w.ended, goodbyes: w.goodbyes, durability: w.durability,
		contact: w.contact, prober: w.prober, rollCalls: w.rollCalls, grants: w.grants, driver: w.driver,
		client: newClient(e.cfg), Lease: &witnessio.Lease{Clock: e.cfg.Clock}, began: w.began, callLock: make(chan struct{}, 1),
	}
}

func (w *Witness) ReadRecord() error {
	return w.withCallLock(w.ctx, func() error { return w.read(w.ctx) })
}

func (w *Witness) WriteRecord(c witness.Change) error {
	return w.update(w.ctx, 1, func(witness.Seen) (write, error) { return write{Change: c}, nil })
}

func (w *Witness) FollowOnce() error { return w.followOnce() }
