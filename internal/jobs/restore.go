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

// A new cluster's first leader requests the entries saved by the previous cluster before it starts
// granting locks. The entries are then granted together with the jobs' first locks, so jobs start
// with their restored state. The leader only waits a limited time for those requests (see
// node.Node.RestoreJobs), and a job may start before an entry that is late.

// The values of Run.Err in a restored state.
const (
	unfinishedText = "the previous cluster has ended during the run, so its result is not known"
	noDetailsText  = "a run did not succeed before the cluster restarted; see the logs for details"
)

// Restore writes the output of Save to a new cluster's job records. It immediately returns the keys
// of the entries that it will write. The writes happen in goroutines started with spawn, and stop
// when ctx is done. Anything that can't be restored is logged.
func (r *Runner) Restore(ctx context.Context, data []byte, spawn func(func()) bool) (keys []string, err error) {
	return r.restoreAll(ctx, data, spawn, func(store, *savedJob, time.Time) {})
}

// RestoreRecent is like Restore, but for the state saved by the last witness heartbeat
// (Summary.Data). That state may be out of date, so runs that were due before now are reported as
// having an unknown outcome rather than started (see takeover.go).
func (r *Runner) RestoreRecent(ctx context.Context, data []byte, spawn func(func()) bool) (keys []string, err error) {
	return r.restoreAll(ctx, data, spawn, store.takeOver)
}

// restoreAll restores the jobs saved in data. It first passes each job to the adjust callback,
// which may modify it.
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
		s.failOpenRun(&j, now)
		adjust(s, &j, now)
		entries := j.entries()
		for _, part := range slices.Sorted(maps.Keys(entries)) {
			e := entries[part]
			e.part = part + randomID()
			keys = append(keys, s.prefix+e.part)
			r.restoring.Add(1)
			spawn(func() { s.restore(ctx, &j, e, lifetime) })
		}
	}
	return keys, nil
}

// failOpenRun marks the run that was in progress when j was saved, if any, as failed.
func (s store) failOpenRun(j *savedJob, now time.Time) {
	if j.Running.IsZero() {
		return
	}
	started := cmp.Or(j.Last.Started, j.written())
	s.failSaved(j, Run{Process: j.Last.Process, Tick: j.Running, Started: started, Ended: now, Err: unfinishedText})
	j.Running = time.Time{}
}

// failSaved records a run with an unknown outcome as the saved job's last run, and counts and logs
// it as a failure.
func (s store) failSaved(j *savedJob, run Run) {
	j.Last = run
	j.Failures++
	s.count(Cron, true)
	s.Logger.Warn("job failed: the outcome of a run is unknown; trigger the job if its work is incomplete",
		"key", s.key, "tick", run.Tick, "error", run.Err)
}

// entries returns the record entries needed to restore j. The map is indexed by each entry's key
// prefix within the record, such as pausedPart.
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

// state returns the state that cron job j starts with in the new cluster.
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

// restore writes e, a piece of the saved job j, to the job's record in the new cluster.
func (s store) restore(ctx context.Context, j *savedJob, e entry, lifetime time.Duration) {
	_, err := s.take(ctx, e.part, e, session.Request{Detached: lifetime})
	// If Leave interrupted the write, keep counting the entry as pending, so that the witness retains
	// the saved state.
	if err == nil || s.Leaving.Err() == nil {
		s.restoring.Add(-1)
	}
	switch {
	case err == nil:
		// The job may have started before the restored entry was written, so tell its processes to reread
		// the record. If this notification fails, they find the entry at their next periodic read.
		_ = s.notifyListeners(ctx)
	case ctx.Err() == nil:
		lossOf(j).Log(s.Logger, "it could not be restored: "+err.Error())
	}
}

// IsRestoring reports whether this process has started restoring saved job state that the cluster
// doesn't have yet. Until the cluster has that state, the witness must keep its copy. If Leave
// interrupts the restore, IsRestoring stays true.
func (r *Runner) IsRestoring() bool { return r.restoring.Load() > 0 }
