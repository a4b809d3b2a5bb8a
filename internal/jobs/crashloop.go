package jobs

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

// A job that crashes two voters in a row terminates an in-memory cluster, and the job's backoff
// would be lost along with the cluster. To prevent a crash loop, the witness record stores the
// number of recent crashes of each job or shard, and a takeover by a new cluster counts as one
// more. A holder that backs off requests an early witness heartbeat, because the next regular one
// might not come before the next crash.
//
// The count only starts with a crash that a cluster has observed. A takeover on its own is no
// evidence against a job, and treating it as such would delay healthy jobs whenever all processes
// are killed and restarted.

// crashLoopText is the Run.Err of a singleton or shard whose crash count was restored after a
// takeover.
const crashLoopText = "the process died during a run, and the cluster restarted soon afterwards"

// recentDeaths returns how many times the job or shard has crashed its process recently enough to
// affect its backoff.
func (s *state) recentDeaths(now time.Time) int {
	switch {
	// After a recent panic, report at least one crash even if the stored count is zero, since the next
	// holder may start without a backoff.
	case now.Sub(s.Panicked) < steadyAfter:
		return max(s.Deaths, 1)
	case now.Sub(latest(s.Current.Started, s.NotBefore)) < steadyAfter:
		return s.Deaths
	}
	return 0
}

// setDeaths fills in j.Deaths from the job's record, with the recent crash count of the job or of
// each of its shards.
func (j *savedJob) setDeaths(r record, now time.Time) {
	seen := map[int]bool{}
	for _, e := range slices.Backward(r) {
		number, _, _ := strings.Cut(strings.TrimPrefix(e.part, statePart), "/")
		unit, err := strconv.Atoi(number)
		if err != nil || seen[unit] || e.Kind != j.Kind || e.Shards != j.Shards {
			continue
		}
		seen[unit] = true
		if deaths := e.recentDeaths(now); deaths > 0 {
			if j.Deaths == nil {
				j.Deaths = map[int]int{}
			}
			j.Deaths[unit] = deaths
		}
	}
}

// hasOnlyDeaths reports whether j is saved only for its crash backoff. Such a job never displaces
// another job from the witness record, and we don't warn if there is no room for it.
func (j *savedJob) hasOnlyDeaths() bool { return j.Kind != Cron && !j.Paused }

// backOffAfterTakeover counts the previous cluster's failure as one more crash for a job that had
// crashed recently. For a sharded job, this only affects the shards that had crashed.
func (s store) backOffAfterTakeover(j *savedJob, now time.Time) {
	most := 0
	for unit := range j.Deaths {
		j.Deaths[unit]++
		most = max(most, j.Deaths[unit])
	}
	if most > 0 {
		j.takenOverAt = now
		s.Logger.Warn("job delayed: its process died shortly before the previous cluster failed; "+
			"look for a panic or an OOM kill, and pause the job if it is the cause", "key", s.key, "pause", crashBackoff(most))
	}
}

// stateAfterDeaths returns the state, including the backoff, with which the job or one of its
// shards starts after a takeover, given how many times it has crashed.
func (j *savedJob) stateAfterDeaths(deaths int) state {
	s := j.state()
	s.Deaths = deaths
	s.NotBefore = j.takenOverAt.Add(crashBackoff(deaths))
	if j.Kind != Cron { // a cron job's results are saved separately
		s.Failures = deaths
		s.Last = unknownRun(time.Time{}, j.takenOverAt, crashLoopText)
	}
	return s
}
