package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"net/url"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/raftfsm"
)

// The records of jobs end with a cluster in memory. So its last leader saves what matters of them
// in the record of the witness: the pauses, and where each cron job continues. The first leader of
// the next cluster requests these entries again while that cluster still grants nothing. They are
// then granted together with the first locks of the jobs, so no job starts without them.

const (
	// MaxSaved is the most bytes that Save returns, which is half of a witness's record.
	MaxSaved = 8 << 10

	maxLogged = 20 // keys in one list of a warning
)

// savedJob is what outlasts the cluster of one job. Later releases read it, so a field keeps its
// meaning.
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
}

// interval returns how long the job would have to wait after a lost tick.
func (j savedJob) interval() time.Duration { return max(j.Next.Sub(j.From), 0) }

// Loss names the jobs whose state does not outlast their cluster.
type Loss struct {
	Paused []string // paused jobs that will run again
	Cron   []string // cron jobs that will not make up a tick that is due before their next start
}

func (l *Loss) add(j savedJob) {
	key, _ := url.PathUnescape(j.Key) // saved has escaped it, or Restore has checked it
	if j.Paused {
		l.Paused = append(l.Paused, key)
	} else {
		l.Cron = append(l.Cron, key)
	}
}

// Log warns of l, unless it is empty.
func (l Loss) Log(logger *slog.Logger, reason string) {
	if len(l.Paused) > 0 {
		logger.Warn("job state lost: these paused jobs start again", "key", shortened(l.Paused), "reason", reason)
	}
	if len(l.Cron) > 0 {
		logger.Warn("job state lost: these cron jobs make up no missed tick", "key", shortened(l.Cron), "reason", reason)
	}
}

func shortened(keys []string) []string {
	if len(keys) <= maxLogged {
		return keys
	}
	return append(keys[:maxLogged:maxLogged], fmt.Sprintf("and %d more", len(keys)-maxLogged))
}

// AtRisk returns what is lost if the cluster of v ends without Save.
func AtRisk(v *raftfsm.View, now time.Time) (all Loss) {
	for _, j := range worthSaving(v, now) {
		all.add(j)
	}
	return all
}

// HasState reports whether v has a paused job or a cron job. It is cheap enough for each beat,
// because it decodes only the first unit of each job, and stops at the first find.
func HasState(v *raftfsm.View) (found bool) {
	for prefix := range recordPrefixes(v, "") {
		_, found = firstGrant(v, prefix+pausedPart)
		v.EachHolder(prefix+unitPart(0), true, func(g raftfsm.GrantInfo) bool {
			var h header
			found = found || json.Unmarshal(g.Value, &h) == nil && h.Kind == Cron
			return !found
		})
		if found {
			return true
		}
	}
	return false
}

// Save returns the state of the jobs in v as JSON, or nil if they have none. lost is what does not
// fit into MaxSaved bytes. Save is pure.
func Save(v *raftfsm.View, now time.Time) (data []byte, lost Loss) {
	return pack(worthSaving(v, now))
}

// pack encodes as many of the jobs as fit, the most important first. A pause is an operator's
// order. Of the ticks, the rare ones matter most, because no other run follows soon.
func pack(all []savedJob) (data []byte, lost Loss) {
	importance := func(j savedJob) time.Duration {
		if j.Paused {
			return math.MaxInt64
		}
		return min(j.interval(), math.MaxInt64-1)
	}
	slices.SortStableFunc(all, func(a, b savedJob) int { return cmp.Compare(importance(b), importance(a)) })
	for _, j := range all {
		item, err := json.Marshal(j)
		if err != nil || len(data)+len(item)+len("[]") > MaxSaved {
			lost.add(j)
			continue
		}
		data = append(append(data, ','), item...)
	}
	if data == nil {
		return nil, lost
	}
	data[0] = '['
	return append(data, ']'), lost
}

// worthSaving returns the jobs of v that have a state to save, in the order of their keys.
func worthSaving(v *raftfsm.View, now time.Time) (all []savedJob) {
	records := parseRecords(recordGrants(v))
	for _, key := range slices.Sorted(maps.Keys(records)) {
		if j, has := records[key].saved(key, lastMarked(v, key, now), now); has {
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

// saved returns what must outlast the cluster of r. marked is the result of lastMarked.
func (r record) saved(key string, marked, now time.Time) (_ savedJob, has bool) {
	newest := r[len(r)-1]
	j := savedJob{Key: url.PathEscape(key), Kind: newest.Kind, Shards: newest.Shards}
	if pause, paused := r.pause(); paused { // its ticks do not matter, because none is made up
		j.Paused = true
		j.Written = pause.written().Unix()
		return j, true
	}
	s := r.latest(statePart)
	if newest.Kind != Cron || s.Kind != Cron || s.From.IsZero() {
		return j, false
	}
	j.Written = s.written().Unix()
	j.Trigger = r.isTriggered(now)
	j.From = latest(s.From, marked)
	j.Next = s.Next
	j.Retry = s.Retry
	if resume := r.latest(resumedPart); resume.grant.Fence > s.Resumed { // no process has applied it
		j.From = latest(j.From, resume.written())
		j.Retry = retry{}
	}
	// A job that never had a tick begins anew, so that the next cluster reports a wrong schedule too.
	hasNoTicks := (s.Never || s.Manual) && s.Next.IsZero()
	return j, !hasNoTicks || j.Trigger || !j.Retry.At.IsZero()
}

// entries returns the entries that restore j, by their parts.
func (j savedJob) entries() map[string]entry {
	written := time.Unix(j.Written, 0).UTC()
	if j.Paused {
		return map[string]entry{pausedPart: {Written: written}}
	}
	s := state{From: j.From, Planned: j.Next, Next: j.Next, Retry: j.Retry}
	entries := map[string]entry{unitPart(0): {Written: written, state: s}}
	if j.Trigger {
		entries[triggerPart] = entry{Written: written}
	}
	return entries
}

// Restore writes the result of Save into the records of a new cluster. It returns the keys of the
// entries at once, and requests them in the background until ctx ends. spawn starts a goroutine.
// Restore logs what it cannot restore.
func (r *Runner) Restore(ctx context.Context, data []byte, spawn func(func()) bool) (keys []string, err error) {
	var all []savedJob
	if err := json.Unmarshal(data, &all); err != nil {
		return nil, fmt.Errorf("the saved state is not valid: %w", err)
	}
	now := r.wall()
	for _, j := range all {
		key, err := url.PathUnescape(j.Key)
		lifetime := min(entryLifetime-now.Sub(time.Unix(j.Written, 0)), entryLifetime)
		if err != nil || key == "" || lifetime <= 0 {
			continue
		}
		s := r.store(key, j.Kind, j.Shards)
		entries := j.entries()
		for _, part := range slices.Sorted(maps.Keys(entries)) {
			e := entries[part]
			e.part = part + token()
			keys = append(keys, s.prefix+e.part)
			spawn(func() { s.restore(ctx, j, e, lifetime) })
		}
	}
	return keys, nil
}

// restore adds the entry e of j.
func (s store) restore(ctx context.Context, j savedJob, e entry, lifetime time.Duration) {
	if _, err := s.take(ctx, e.part, e, session.Request{Detached: lifetime}); err != nil {
		var lost Loss
		lost.add(j)
		lost.Log(s.Logger, "it could not be restored: "+err.Error())
		return
	}
	_ = s.notifyListeners(ctx) // needed only if the entry is late; a listener also reads by itself
}
