package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/session"
)

// The first leader of a new cluster requests the entries that its predecessor has saved, while it
// still grants nothing. They are then granted together with the first locks of the jobs, so no job
// starts without them.

// The values of Run.Err in a restored state.
const (
	unfinishedText = "the previous cluster has ended during the run, so its result is not known"
	noDetailsText  = "a run did not succeed before the cluster restarted; see the logs for details"
)

// Restore writes the result of Save into the records of a new cluster. It returns the keys of the
// entries at once, and requests them in the background until ctx ends. spawn starts a goroutine.
// Restore logs what it cannot restore.
func (r *Runner) Restore(ctx context.Context, data []byte, spawn func(func()) bool) (keys []string, err error) {
	return r.restoreAll(ctx, data, spawn, func(store, *savedJob, time.Time) {})
}

// RestoreRecent is Restore for the Data of a Summary, which may be out of date. See takeover.go.
func (r *Runner) RestoreRecent(ctx context.Context, data []byte, spawn func(func()) bool) (keys []string, err error) {
	return r.restoreAll(ctx, data, spawn, store.takeOver)
}

// restoreAll restores the jobs in data. adjust may change each one first.
func (r *Runner) restoreAll(
	ctx context.Context, data []byte, spawn func(func()) bool, adjust func(s store, j *savedJob, now time.Time),
) (keys []string, err error) {
	var all []savedJob
	if err := json.Unmarshal(data, &all); err != nil {
		return nil, fmt.Errorf("the saved state is not valid: %w", err)
	}
	now := r.wall()
	for _, j := range all {
		key, err := url.PathUnescape(j.Key)
		lifetime := min(entryLifetime-now.Sub(j.written()), entryLifetime)
		if err != nil || key == "" || lifetime <= 0 {
			continue
		}
		s := r.store(key, j.Kind, j.Shards)
		s.endSavedRun(&j, now)
		adjust(s, &j, now)
		entries := j.entries()
		for _, part := range slices.Sorted(maps.Keys(entries)) {
			e := entries[part]
			e.part = part + token()
			keys = append(keys, s.prefix+e.part)
			r.restoring.Add(1)
			spawn(func() { s.restore(ctx, &j, e, lifetime) })
		}
	}
	return keys, nil
}

// endSavedRun lets the run fail that was open when j was saved, if there is one.
func (s store) endSavedRun(j *savedJob, now time.Time) {
	if j.Running.IsZero() {
		return
	}
	started := cmp.Or(j.Last.Started, j.written())
	s.failSaved(j, Run{Process: j.Last.Process, Tick: j.Running, Started: started, Ended: now, Err: unfinishedText})
	j.Running = time.Time{}
}

// failSaved makes run the last run of j, and reports it as failed.
func (s store) failSaved(j *savedJob, run Run) {
	j.Last = run
	j.Failures++
	s.count(Cron, true)
	s.Logger.Warn("job failed: the outcome of a run is unknown; trigger the job if its work is incomplete",
		"key", s.key, "tick", run.Tick, "error", run.Err)
}

// entries returns the entries that restore j, by their parts.
func (j *savedJob) entries() map[string]entry {
	entries := map[string]entry{}
	if j.Paused {
		entries[pausedPart] = entry{Written: j.written()}
	}
	if !j.Paused || j.needsAttention() {
		entries[unitPart(0)] = entry{Written: j.written(), state: j.state()}
	}
	for unit, deaths := range j.Deaths {
		entries[unitPart(unit)] = entry{Written: j.written(), state: j.stateAfterDeaths(deaths)}
	}
	if j.Trigger {
		entries[triggerPart] = entry{Written: j.written()}
	}
	return entries
}

// state returns the state with which the cron job j continues.
func (j *savedJob) state() state {
	s := state{
		From: j.From, Inherited: j.Inherited, Planned: j.Next, Next: j.Next, Retry: j.Retry,
		Failures: j.Failures, Missed: j.Missed, Last: j.Last,
	}
	if s.Failures > 0 && s.Last.Ended.IsZero() {
		s.Last = Run{Started: j.written(), Ended: j.written()}
	}
	if !s.Last.Ended.IsZero() {
		s.Last.Err = cmp.Or(s.Last.Err, noDetailsText)
	}
	return s
}

// restore adds the entry e of j.
func (s store) restore(ctx context.Context, j *savedJob, e entry, lifetime time.Duration) {
	_, err := s.take(ctx, e.part, e, session.Request{Detached: lifetime})
	if err == nil || s.Leaving.Err() == nil { // see IsRestoring
		s.restoring.Add(-1)
	}
	switch {
	case err == nil:
		_ = s.notifyListeners(ctx) // needed only if the entry is late; a listener also reads by itself
	case ctx.Err() == nil:
		lossOf(j).Log(s.Logger, "it could not be restored: "+err.Error())
	}
}

// IsRestoring reports whether the cluster lacks entries that this process has begun to restore. The
// witness must keep their state meanwhile. If Leave interrupts the restore, that stays so.
func (r *Runner) IsRestoring() bool { return r.restoring.Load() > 0 }
