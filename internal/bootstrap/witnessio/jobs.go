package witnessio

import (
	"context"
	"time"

	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/jobs"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/wire"
)

// Each beat carries the state of the jobs. A new leader must decode all of them for that, and so
// must any leader when they all run at midnight. With thousands of jobs in a busy process that
// takes seconds, and the lease cannot wait so long.
//
// So another goroutine reads the jobs. If it is slow, the beat carries an older state. That is
// safe, because the next cluster treats each such state as out of date.

// maxJobsWait is how long a beat waits for the jobs. It is a tenth of the shortest interval between
// two beats, and enough to compare the keys of thousands of jobs.
const maxJobsWait = witness.MinTimeout / 80

// jobReader reads the jobs for the beats of one term. The call lock guards its fields.
type jobReader struct {
	term    *leader.Term
	tracker jobs.Tracker      // belongs to the read while one runs
	result  chan jobs.Summary // of the read that runs; nil if none does
	last    witness.Jobs
}

// jobsForBeat returns the latest state of the jobs that the leader has read in term. The caller
// holds the call lock.
func (w *Witness) jobsForBeat(term *leader.Term) witness.Jobs {
	isRestoring := w.node.IsRestoringJobs() // first, because a later view has what is restored
	view := term.View()
	if isRestoring || view.InGracePeriod() {
		return witness.Jobs{IsPending: true}
	}
	r := w.jobReader.Load()
	if r == nil || r.term != term {
		r = &jobReader{term: term, last: witness.Jobs{IsPending: true}}
		w.jobReader.Store(r)
	}
	return r.read(w.node.Go, func() jobs.Summary { return r.tracker.Update(view, w.cfg.WallClock()) })
}

// read runs update with spawn, unless an earlier call still runs. It returns the latest result
// after at most maxJobsWait.
func (r *jobReader) read(spawn func(func()) bool, update func() jobs.Summary) witness.Jobs {
	if len(r.result) > 0 { // a slow read has ended since the last beat
		r.keep(<-r.result)
	}
	if r.result == nil {
		result := make(chan jobs.Summary, 1)
		r.result = result
		spawn(func() { result <- update() })
	}
	select {
	case s := <-r.result:
		r.keep(s)
	case <-time.After(maxJobsWait):
	}
	return r.last
}

// keep ends a read with its result.
func (r *jobReader) keep(s jobs.Summary) {
	r.result = nil
	r.last = witness.Jobs{HasState: s.HasState, Data: s.Data, Omitted: s.Omitted}
}

// RequestBeats asks the leader for an early heartbeat each time wanted delivers, so that the record
// gets the state of the jobs. It blocks until the node stops.
func (w *Witness) RequestBeats(wanted <-chan struct{}) {
	for {
		select {
		case <-wanted:
		case <-w.ctx.Done():
			return
		}
		ctx, cancel := context.WithTimeout(w.ctx, maxBeatWait)
		// After an error, the state waits for the next regular heartbeat.
		_, _ = w.node.AskLeader(ctx, wire.CallLease, encodeLeaseRequest(true, w.settings().Server))
		cancel()
	}
}

// forgetJobs frees what the leader has read in term, which has ended.
func (w *Witness) forgetJobs(term *leader.Term) {
	if r := w.jobReader.Load(); r != nil && r.term == term {
		w.jobReader.CompareAndSwap(r, nil)
	}
}
