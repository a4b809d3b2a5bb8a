package witness

import (
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/formation/witness/record"
	"github.com/godistlock/distlock/internal/leader"
)

// This file lets package witness_test take single steps of a Witness.

// IdleWith returns a second Witness for the same node, which uses store. Its loops do not run.
func (w *Witness) IdleWith(store Store) *Witness {
	cfg := w.cfg
	cfg.Platform = nil
	cfg.Store = store
	cfg.WitnessTimeout = record.MinTimeout
	cfg.Clock = base.MonotonicClock()
	idle := New(w.ctx, cfg, Deps{Host: w.host, Node: w.node, Replica: w.raft, Peers: w.peers, Membership: w.membership, FenceClock: w.fenceClock})
	idle.observer.began = w.observer.began
	return idle
}

func (w *Witness) ReadRecord() error {
	return w.watcher.record.withCallLock(w.ctx, func() error { return w.watcher.record.readAndReconcile(w.ctx) })
}

// StartLoad starts a load without waiting for it. The channel receives its result.
func (w *Witness) StartLoad() <-chan error {
	c, _ := w.watcher.record.newCall(loadCall)
	w.client.load(c, w.watcher.record.replyHandler(c))
	return c.ended
}

func (w *Witness) WriteRecord(c record.Change) error {
	return w.watcher.record.update(w.ctx, 1, func(record.ObservedRecord) (write, error) { return write{Change: c}, nil })
}

func (w *Witness) FollowOnce() error { return w.followOnce() }

// SpendPace counts writes that the store's pace only allows within d, so that the next page waits.
func (w *Witness) SpendPace(d time.Duration) {
	w.client.pacer.enable()
	w.client.pacer.count(int((pacedBurst + d) * pacedBytesPerSecond / time.Second))
}

func (w *Witness) WriteJobPage(term *leader.Term, content []byte) error {
	writer := jobPageWriter{jobFeed: w.jobFeed, pages: newJobPages(term)}
	return writer.write(w.ctx, 0, content)
}

func LeaseRequestOf(caller record.Server) []byte { return encodeLeaseRequest(true, caller) }
