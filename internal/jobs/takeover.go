package jobs

import "time"

// After a takeover, the new cluster only has the state saved by the last witness heartbeat. The old
// cluster may have kept granting locks for minutes after that, so the outcome of any run that was
// due before the takeover is unknown.
//
// Invariant: the new cluster doesn't start a run that was due before the takeover, because the old
// cluster may already have run it. takeOver reports such runs, drops due retries and triggers, and
// sets Inherited so that due ticks are skipped. Later ticks and retries run as planned, since the
// old cluster terminated before they were due. Due times and the takeover time both come from wall
// clocks, so the invariant is only as accurate as those clocks.

// The values of Run.Err for runs whose outcome was lost in a takeover.
const (
	unknownTickText    = "the previous cluster has failed, so this tick may not have run"
	unknownRetryText   = "the previous cluster has failed, so the retry of this tick may not have run"
	unknownTriggerText = "the previous cluster has failed, so a triggered run may not have started"
)

// inherited describes the ticks to skip after a takeover or a resume. Skipping them means advancing
// state.From, the time up to which ticks are no longer due. That requires the schedule, which only
// the job's own processes have, so the range is kept here until one of them applies it.
//
// In the meantime, state.From is set to zero for the sake of earlier releases, which ignore this
// struct. They would run the latest tick after a non-zero state.From, but with zero they wait for
// their next tick.
type inherited struct {
	From  time.Time `json:"from"`
	Until time.Time `json:"until"` // the time of the takeover or the resume
}

// takeOver adjusts a job that was saved by the previous cluster. It reports any runs that were due
// by now as having an unknown outcome, and keeps them from starting in this cluster. A paused job
// has none.
func (s store) takeOver(j *savedJob, now time.Time) {
	if j.Paused {
		return
	}
	s.backOffAfterTakeover(j, now)
	isDue := func(t time.Time) bool { return !t.IsZero() && !t.After(now) }
	if isDue(j.Retry.At) {
		s.failSaved(j, unknownRun(j.Retry.Tick, now, unknownRetryText))
		j.Retry = retry{}
	}
	if j.Trigger {
		s.failSaved(j, unknownRun(now, now, unknownTriggerText))
		j.Trigger = false
	}
	if isDue(j.Next) {
		j.Missed = j.Next
		if j.Failures == 0 {
			j.Last = unknownRun(j.Next, now, unknownTickText)
		}
		s.countMissed()
		s.Logger.Warn("cron ticks missed: the previous cluster failed, so they may not have run; "+
			"trigger the job if their work is incomplete", "key", s.key, "missing", j.Next)
	}
	if from := j.from(); !from.IsZero() {
		j.Inherited = inherited{From: from, Until: now}
		j.From = time.Time{}
	}
}

// applyTakeover restores c.From from c.Inherited after a takeover. It returns the time up to which
// ticks must be skipped, or the zero time if there was no takeover.
func (c *cron) applyTakeover(now, latestValid time.Time) (until time.Time) {
	c.From = latest(c.From, c.Inherited.From)
	until = c.Inherited.Until
	c.Inherited = inherited{}
	// A takeover time later than any valid tick means that some clock was wrong, so only skip ticks up
	// to now.
	if until.After(latestValid) {
		return now
	}
	return until
}
