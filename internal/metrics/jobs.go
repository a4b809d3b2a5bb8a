package metrics

import (
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// MaxJobs is the maximum number of jobs that get their own time series. If there are more, jobs
// with a problem (see Job.needsAttention) take precedence.
const MaxJobs = 1000

// Jobs holds one process's job counters: finished runs for each type of job, and how often cron
// ticks were skipped.
type Jobs struct {
	Singleton, Cron, Shards Runs
	Missed                  uint64
}

// Runs counts completed runs by result.
type Runs struct{ OK, Failed uint64 }

// Job holds the fields of jobs.Info that are exported as metrics.
type Job struct {
	Key, Kind                string
	Running, Failures        int
	Paused, Missed, NeverDue bool
	LastOK, Next             time.Time
}

// needsAttention reports whether the job has a problem and hasn't been paused by an operator.
func (j Job) needsAttention() bool {
	hasProblem := j.Failures > 0 || j.Missed || j.NeverDue
	return hasProblem && !j.Paused
}

func (l *list) jobTotals(j Jobs) {
	kinds := []string{"singleton", "cron", "shards"}
	results := []string{"ok", "failed"}
	for i, runs := range []Runs{j.Singleton, j.Cron, j.Shards} {
		for k, n := range []uint64{runs.OK, runs.Failed} {
			m := l.add("counter", "job_runs_total", "Finished job runs recorded by this process.", float64(n))
			m.Labels["kind"] = kinds[i]
			m.Labels["result"] = results[k]
		}
	}
	l.counter("job_ticks_missed_total", "Number of times this process skipped one or more ticks of a cron job.", j.Missed)
}

func (l *list) jobs(all []Job) {
	shown := make([]Job, 0, min(len(all), MaxJobs))
	for _, needsAttention := range []bool{true, false} {
		for _, j := range all {
			if len(shown) < MaxJobs && j.needsAttention() == needsAttention {
				shown = append(shown, j)
			}
		}
	}
	gauges := []struct {
		name, help string
		cronOnly   bool
		value      func(Job) float64
	}{
		{"running", "Runs of the job in progress.", false, func(j Job) float64 { return float64(j.Running) }},
		{"paused", "1 if the job is paused.", false, func(j Job) float64 { return oneIf(j.Paused) }},
		{"failures", "Consecutive failed runs of the job.", false, func(j Job) float64 { return float64(j.Failures) }},
		{"last_success_timestamp_seconds", "Unix time at which the last successful run ended, or 0.", false, func(j Job) float64 { return unixSeconds(j.LastOK) }},
		{"next_tick_timestamp_seconds", "Unix time of the next tick, or 0.", true, func(j Job) float64 { return unixSeconds(j.Next) }},
		{"tick_missed", "1 if a tick is a minute overdue, or was skipped before the last run.", true, func(j Job) float64 { return oneIf(j.Missed) }},
		{"never_due", "1 if the schedule is never due.", true, func(j Job) float64 { return oneIf(j.NeverDue) }},
	}
	l.all = slices.Grow(l.all, len(gauges)*len(shown))
	for _, g := range gauges {
		for _, j := range shown {
			if !g.cronOnly || j.Kind == "cron" {
				m := l.add("gauge", "cluster_job_"+g.name, g.help, g.value(j))
				m.Labels["key"] = keyLabel(j.Key)
				m.Labels["kind"] = j.Kind
			}
		}
	}
}

// keyLabel returns a label value that is unique to key. It quotes keys that contain invalid UTF-8,
// which labels don't allow, or control characters, which a terminal would interpret. It also quotes
// keys that start with a quote, so that they can't collide with the others.
func keyLabel(key string) string {
	isControl := func(r rune) bool { return unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp) }
	if !utf8.ValidString(key) || strings.ContainsFunc(key, isControl) || strings.HasPrefix(key, `"`) {
		return strconv.Quote(key)
	}
	return key
}

func oneIf(set bool) float64 {
	if set {
		return 1
	}
	return 0
}

func unixSeconds(t time.Time) float64 { return float64(max(t.UnixMilli(), 0)) / 1000 }
