package jobs

import "time"

// After a takeover, the new cluster has only the state that the last beat has saved. The old
// cluster may have granted locks for minutes after that beat. So nobody knows what has become of a
// run that was due before the takeover. The new cluster reports each such run, and does not start
// it. Later ticks and retries run as planned, because the old cluster has ended before their time.

// The values of Run.Err for runs of which a takeover has left no trace.
const (
	unknownTickText    = "the previous cluster has failed, so this tick may not have run"
	unknownRetryText   = "the previous cluster has failed, so the retry of this tick may not have run"
	unknownTriggerText = "the previous cluster has failed, so a triggered run may not have started"
)

// inherited stands in for From after a takeover or a resume, until a process of the job skips the
// ticks up to Until. Only that process has the schedule.
//
// From itself is zero meanwhile. An earlier release ignores inherited, and would run the latest
// tick after From. Without From, it begins with its next tick.
type inherited struct {
	From  time.Time `json:"from"`
	Until time.Time `json:"until"` // the time of the takeover or the resume
}

// takeOver reports the runs of j that were due before now, and removes them from j.
func (s store) takeOver(j *savedJob, now time.Time) {
	if j.Paused {
		s.Logger.Warn("job pause restored: it may have been lifted just before the previous cluster failed; if so, resume the job again",
			"key", s.key)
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

// applyTakeover gives c.From its value back after a takeover. It returns the time up to which the
// ticks must be skipped, or the zero time if there was no takeover.
func (c *cron) applyTakeover(now, latestValid time.Time) (until time.Time) {
	c.From = latest(c.From, c.Inherited.From)
	until = c.Inherited.Until
	c.Inherited = inherited{}
	if until.After(latestValid) { // a clock was wrong
		return now
	}
	return until
}
