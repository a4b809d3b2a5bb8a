package jobs

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

// A job that crashes two voters in a row ends a cluster in memory, and its backoff would end with
// it. So the witness record carries the number of recent deaths of each unit, and a takeover counts
// as one more. A holder that backs off requests a heartbeat, because the next regular one may come
// after the next crash.
//
// Only a death that a cluster has observed starts the count. Takeovers alone say nothing about a
// job: blaming it would delay healthy jobs whenever all processes are killed and restarted.

// crashLoopText is the Run.Err of a singleton or shard whose deaths were restored.
const crashLoopText = "the process died during a run, and the cluster restarted soon afterwards"

// recentDeaths returns the deaths that still count against s.
func (s *state) recentDeaths(now time.Time) int {
	switch {
	case now.Sub(s.Panicked) < steadyAfter: // the next holder may start without a backoff
		return max(s.Deaths, 1)
	case now.Sub(latest(s.Current.Started, s.NotBefore)) < steadyAfter:
		return s.Deaths
	}
	return 0
}

// setDeaths copies the recent deaths of each unit from r.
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

// hasOnlyDeaths reports whether j is saved only for its backoff. Such a job displaces no other, and
// losing it needs no warning.
func (j *savedJob) hasOnlyDeaths() bool { return j.Kind != Cron && !j.Paused }

// backOffAfterTakeover counts the takeover as another death of each unit that has had one recently.
func (s store) backOffAfterTakeover(j *savedJob, now time.Time) {
	most := 0
	for unit := range j.Deaths {
		j.Deaths[unit]++
		most = max(most, j.Deaths[unit])
	}
	if most > 0 {
		j.takenOverAt = now
		s.Logger.Warn("job delayed: its process died shortly before the previous cluster failed; "+
			"look for a panic or an OOM kill, and pause the job if it is the cause", "key", s.key, "pause", deathPause(most))
	}
}

// stateAfterDeaths returns the state with which a unit of j continues after a takeover.
func (j *savedJob) stateAfterDeaths(deaths int) state {
	s := j.state()
	s.Deaths = deaths
	s.NotBefore = j.takenOverAt.Add(deathPause(deaths))
	if j.Kind != Cron { // a cron job has its own results
		s.Failures = deaths
		s.Last = unknownRun(time.Time{}, j.takenOverAt, crashLoopText)
	}
	return s
}
