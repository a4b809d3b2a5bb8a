package jobs

import (
	"fmt"
	"log/slog"
	"maps"
	"math"
	"net/url"
	"slices"
	"time"

	"github.com/godistlock/distlock/raftfsm"
)

// The records of jobs end with a cluster in memory. So its leader saves what matters of them in the
// record of the witness: the pauses, where each cron job continues, and whether that job needs
// attention. It does so at a clean end (Save), and with each beat (tracker.go). The next cluster
// restores the state (restore.go).

const maxLogged = 20 // keys in one list of a warning

// savedJob is what outlasts the cluster of one job. Later releases read it, so a field keeps its
// meaning. Earlier ones ignore the fields from Inherited on.
type savedJob struct {
	Key    string `json:"key"` // escaped as in a URL, because it may have any bytes
	Kind   Kind   `json:"kind"`
	Shards int    `json:"shards,omitempty"`
	// Written is when the job's entry was written, in Unix seconds. A restored entry keeps its
	// lifetime.
	Written int64     `json:"written"`
	Paused  bool      `json:"paused,omitempty"`
	From    time.Time `json:"from,omitzero"`
	Next    time.Time `json:"next,omitzero"`
	Retry   retry     `json:"retry,omitzero"`
	Trigger bool      `json:"trigger,omitempty"` // a requested run has not ended

	Inherited inherited `json:"inherited,omitzero"`
	Failures  int       `json:"failures,omitempty"`
	Missed    time.Time `json:"missed,omitzero"`
	Running   time.Time `json:"running,omitzero"` // the tick of a run that has no end
	// Last has the details of that run, or else those of a last run with an error. Its Err is one
	// of ownTexts or empty, unless an earlier release wrote it.
	Last Run `json:"last,omitzero"`

	Deaths      map[int]int `json:"deaths,omitempty"` // by unit; see crashloop.go
	takenOverAt time.Time   // when their backoff begins; not stored
}

func (j *savedJob) written() time.Time { return time.Unix(j.Written, 0).UTC() }

// from returns the time up to which no tick is due any more, or zero if that is not known.
func (j *savedJob) from() time.Time { return latest(j.From, j.Inherited.From) }

func (j *savedJob) needsAttention() bool { return j.Failures > 0 || !j.Missed.IsZero() }

// importance orders the jobs for pack. A pause is an operator's order. Of the ticks, the rare ones
// matter most, because no other run follows soon.
func (j *savedJob) importance() time.Duration {
	if j.Paused {
		return math.MaxInt64
	}
	return min(max(j.Next.Sub(j.from()), 0), math.MaxInt64-1)
}

// Loss names the jobs whose state does not outlast their cluster.
type Loss struct {
	Paused []string // paused jobs that will run again
	Cron   []string // cron jobs that will not make up a tick that is due before their next start
}

func lossOf(jobs ...*savedJob) (l Loss) {
	for _, j := range jobs {
		key, _ := url.PathUnescape(j.Key) // saved has escaped it, or Restore has checked it
		if j.Paused {
			l.Paused = append(l.Paused, key)
		} else {
			l.Cron = append(l.Cron, key)
		}
	}
	return l
}

// RecordFull is the reason for the Loss that Save returns.
const RecordFull = "the record of the witness is full"

// Log warns of l, unless it is empty.
func (l Loss) Log(logger *slog.Logger, reason string) {
	if len(l.Paused) > 0 {
		logger.Warn("job state lost: these paused jobs start again; pause them again once the cluster is back",
			"key", shortened(l.Paused), "reason", reason)
	}
	if len(l.Cron) > 0 {
		logger.Warn("job state lost: these cron jobs won't catch up on missed ticks; trigger those that were due during the downtime",
			"key", shortened(l.Cron), "reason", reason)
	}
}

func shortened(keys []string) []string {
	if len(keys) <= maxLogged {
		return keys
	}
	return append(keys[:maxLogged:maxLogged], fmt.Sprintf("and %d more", len(keys)-maxLogged))
}

// AtRisk returns what is lost if the cluster of v ends without a witness.
func AtRisk(v *raftfsm.View, now time.Time) Loss { return lossOf(worthSaving(v, now)...) }

// Save returns the state of the jobs in v as JSON, or nil if they have none. lost is what does not
// fit into MaxSaved bytes. Save is pure.
func Save(v *raftfsm.View, now time.Time) (data []byte, lost Loss) {
	data, omitted := pack(worthSaving(v, now))
	return data, lossOf(omitted...)
}

// worthSaving returns the jobs of v that have a state to save, in the order of their keys.
func worthSaving(v *raftfsm.View, now time.Time) (all []*savedJob) {
	records := parseRecords(recordGrants(v))
	for _, key := range slices.Sorted(maps.Keys(records)) {
		if j := records[key].saved(key, lastMarked(v, key, now), now); j != nil && !j.hasOnlyDeaths() {
			j.Deaths = nil // a clean end shows that the job is not crashing its processes
			all = append(all, j)
		}
	}
	return all
}

// lastMarked returns the latest tick of the job that has started, as far as its markers tell.
func lastMarked(v *raftfsm.View, job string, now time.Time) (last time.Time) {
	v.EachHolder(job+"@", true, func(g raftfsm.GrantInfo) bool {
		if tick, isMarker := markedTick(job, g.Key); isMarker && !tick.After(now.Add(maxClockSkew)) {
			last = latest(last, tick)
		}
		return true
	})
	return last
}

// saved returns what must outlast the cluster of r, or nil. marked is the result of lastMarked.
func (r record) saved(key string, marked, now time.Time) *savedJob {
	newest := r[len(r)-1]
	j := &savedJob{Key: url.PathEscape(key), Kind: newest.Kind, Shards: newest.Shards}
	s := r.latest(statePart)
	isCron := newest.Kind == Cron && s.Kind == Cron
	if pause, paused := r.pause(); paused { // its ticks do not matter, because none is made up
		j.Paused = true
		j.Written = pause.written().Unix()
		if isCron { // the resume shows them again
			j.setResults(s.state)
		}
		return j
	}
	j.Written = s.written().Unix()
	j.setDeaths(r, now)
	if !isCron {
		if j.Deaths == nil {
			return nil
		}
		return j
	}
	s.missUnrecorded(marked, now)
	j.Trigger = r.isTriggered(now)
	j.From = latest(s.From, marked)
	j.Inherited = s.Inherited
	j.Next = s.Next
	j.Retry = s.Retry
	j.setResults(s.state)
	if resume := r.latest(resumedPart); resume.grant.Fence > s.Resumed { // no process has applied it
		j.skipPausedTicks(resume.written())
		j.Retry = retry{}
	}
	if s.Never { // the job begins anew, so that the next cluster reports its wrong schedule too
		j.From = time.Time{}
	}
	hasTicks := !j.from().IsZero() && (!s.Manual || !s.Next.IsZero())
	hasOpenRun := j.Trigger || !j.Retry.At.IsZero() || !j.Running.IsZero()
	if !hasTicks && !hasOpenRun && !j.needsAttention() {
		return nil
	}
	return j
}

// skipPausedTicks makes j continue after resumedAt. If the planned tick lies before that, only a
// process with the schedule can find the next one. A later From would look like a new schedule to
// it, whose due tick it skips without a report.
func (j *savedJob) skipPausedTicks(resumedAt time.Time) {
	if j.Next.IsZero() || j.Next.After(resumedAt) {
		j.From = latest(j.From, resumedAt)
		return
	}
	j.Inherited = inherited{From: j.from(), Until: latest(j.Inherited.Until, resumedAt)}
	j.From = time.Time{}
}

// setResults copies from s what a restart must not turn green. It leaves a success out, to save
// room.
func (j *savedJob) setResults(s state) {
	j.Failures = s.Failures
	j.Missed = s.Missed
	switch {
	case s.Current.Process != "":
		j.Running = s.Current.Tick
		j.Last = s.Current
	case s.Last.Err != "" && j.needsAttention():
		j.Last = s.Last
		if !slices.Contains(ownTexts, j.Last.Err) {
			j.Last.Err = ""
		}
	}
}

// ownTexts are the only errors that may go into the witness. An application's error can contain
// secrets, and the witness stores plain text outside the cluster.
var ownTexts = []string{
	diedText, lostText, panickedText, unfinishedText, unrecordedText, unknownTickText, unknownRetryText, unknownTriggerText,
}
