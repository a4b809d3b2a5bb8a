package jobs

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/godistlock/distlock/raftfsm"
)

const (
	// lateAfter is how overdue a tick must be before it is reported as missed. The help text of the
	// tick_missed metric mentions this value.
	lateAfter = time.Minute
	// blockedAfter is how long processes must wait before a job is reported as Blocked. It exceeds any
	// backoff between two runs of a singleton or shard.
	blockedAfter = 2 * maxBackoff
)

// Info describes a job, aggregated over all shards if it has any. It is sent as JSON in
// wire.CallJobs, so its JSON keys and those of ScheduleGroup must not change.
type Info struct {
	Key     string   `json:"-"`
	Kind    Kind     `json:"Kind"`
	Shards  int      `json:"Shards"`  // shard count; 0 if the job isn't sharded
	Running []string `json:"Running"` // processes running the job now, sorted and deduplicated
	// Runs counts the runs in progress, excluding hung ones. It is at most 1, or one per shard for a
	// sharded job.
	Runs       int       `json:"Runs"`
	Since      time.Time `json:"Since"`      // start of the oldest run in progress
	HasProcess bool      `json:"HasProcess"` // some process runs the job or waits to run it
	Paused     bool      `json:"Paused"`
	Triggered  bool      `json:"Triggered"` // a run was requested and has not started
	Next       time.Time `json:"Next"`      // a cron job's next tick; zero if none, or if paused
	// Last is the most recently finished run or, while Failing is set, the most recent failure.
	Last   Run       `json:"Last"`
	LastOK time.Time `json:"LastOK"` // when the last successful run finished

	// Failures counts consecutive failed runs. It resets after a success, or once a singleton or shard
	// has run for a minute.
	Failures int `json:"Failures"`
	// Failing reports whether the failures need attention. It stays false for a singleton or shard
	// that lost its process or lock once and is running again, since that is an ordinary failover.
	Failing bool `json:"Failing"`
	// Retry is when a cron job's failed tick will be retried, or zero.
	Retry time.Time `json:"Retry"`
	// Manual reports whether a cron job keeps waiting for triggers when it has no next tick.
	Manual bool `json:"Manual"`
	// Schedules groups a cron job's processes by schedule. It is only set if the processes may
	// disagree about when the job is due.
	Schedules []ScheduleGroup `json:"Schedules"`
	// Missed is a tick that was skipped before the last run, or that is a minute overdue now.
	Missed time.Time `json:"Missed"`
	// NeverDue reports whether a cron job's schedule has never had a tick and has none coming.
	NeverDue bool `json:"NeverDue"`
	// Blocked reports whether processes have been waiting for two minutes to run a singleton or
	// sharded job that nobody is running.
	Blocked bool `json:"Blocked"`
	// Expiring reports whether the job has neither a process nor a pause, and its record is about to
	// expire. Such a job raises no alerts.
	Expiring bool `json:"Expiring,omitempty"`
	// Unstored reports whether the witness has no room for the job. Only HandlePage sets it.
	Unstored bool `json:"Unstored,omitempty"`
}

// List returns the jobs whose records appear in grants, sorted by key. It is pure.
func List(grants []raftfsm.GrantInfo, now time.Time) []Info {
	records := parseRecords(grants)
	all := make([]Info, 0, len(records))
	for _, key := range slices.Sorted(maps.Keys(records)) {
		if r := records[key]; r.exists() {
			all = append(all, r.info(key, now))
		}
	}
	return all
}

// recordGrants returns the locks of all records in v.
func recordGrants(v *raftfsm.View) (grants []raftfsm.GrantInfo) {
	v.EachHolder(Prefix, true, func(g raftfsm.GrantInfo) bool {
		grants = append(grants, g)
		return true
	})
	return grants
}

func (r record) info(key string, now time.Time) Info {
	newest := r[len(r)-1]
	info := Info{Key: key, Kind: newest.Kind, Shards: newest.Shards, Paused: r.paused()}
	seen := map[string]bool{}
	liveOwners := r.liveOwners()
	info.HasProcess = len(liveOwners) > 0
	info.Expiring = !info.HasProcess && !info.Paused && now.Sub(newest.written()) > expiringAfter
	for _, e := range slices.Backward(r) {
		unit, _, _ := strings.Cut(strings.TrimPrefix(e.part, statePart), "/")
		switch {
		// Skip entries from an earlier version of the program, which ran the job with a different kind or
		// shard count.
		case e.Kind != info.Kind || e.Shards != info.Shards:
		case strings.HasPrefix(e.part, statePart) && !seen[unit]:
			seen[unit] = true
			info.add(e, now, liveOwners[e.Owner], r.hangOf(e, info.lockKey(unit), now))
		}
	}
	// Include a run that is continuing after losing its lock. The job's stored state no longer shows
	// such a run.
	if e, found := r.locklessRun(); found && len(info.Running) == 0 {
		info.add(e, now, true, hangWithoutLock(e))
	}
	slices.Sort(info.Running)
	info.Running = slices.Compact(info.Running)
	if info.Kind != Cron {
		old := func(e entry) bool { return now.Sub(e.written()) > blockedAfter }
		shouldStart := len(info.Running) == 0 && !info.Paused
		unchangedForLong := old(r.latest(statePart)) && old(r.latest(resumedPart))
		waitsForLong := func(e entry) bool { return !e.grant.Detached && old(e) }
		info.Blocked = shouldStart && unchangedForLong && slices.ContainsFunc(r, waitsForLong)
		return info
	}
	s := r.latest(statePart)
	info.Triggered = r.isTriggered(now)
	info.NeverDue = s.Never
	info.Manual = s.Manual
	info.Schedules = r.scheduleGroups()
	if !info.Paused {
		info.Next = s.Next
		info.Missed = s.Missed
		info.Retry = s.Retry.At
		if resumed := r.latest(resumedPart).written(); !s.Next.IsZero() && now.Sub(latest(s.Next, resumed)) > lateAfter {
			info.Missed = s.Next
		}
	}
	return info
}

// lockKey returns the key that is locked while the job runs or, for a sharded job, while the shard
// with the given number runs.
func (info *Info) lockKey(unit string) string {
	if info.Kind == Shards {
		return info.Key + "/" + unit
	}
	return info.Key
}

// add merges the stored state of one shard, or of a whole unsharded job, into info. The alive flag
// says whether the process that wrote the state still has its session. The hung argument is nil
// unless the run should have returned by now.
func (info *Info) add(e entry, now time.Time, alive bool, hung *hang) {
	s := e.state
	hasFailedOver := false
	switch run := s.Current; {
	case run.Process == "":
	case !alive || !e.Panicked.IsZero():
		s, _ = e.stateForNextHolder(now, alive)
	default:
		info.Running = append(info.Running, run.Process)
		if info.Since.IsZero() || run.Started.Before(info.Since) {
			info.Since = run.Started
		}
		if hung != nil {
			s.endRun(e.Kind, hung.since, hung.text)
			// endRun may have truncated the error message. Restore the full text, which tells the operator
			// which key to force-unlock.
			s.Last.Err = hung.text
			break
		}
		info.Runs++
		if e.Kind != Cron && now.Sub(run.Started) >= steadyAfter {
			s.Failures = 0
		}
		hasFailedOver = e.Kind != Cron && s.TakenOver && s.Failures == 1
	}
	// Choose which shard's run to show in info.Last: prefer a failing shard to a healthy one, and
	// otherwise the run that finished most recently.
	thisFails := s.Failures > 0 && !hasFailedOver
	otherFails := info.Failing
	isFirstFailure := thisFails && !otherFails
	isLater := thisFails == otherFails && s.Last.Ended.After(info.Last.Ended)
	if isFirstFailure || isLater {
		info.Last = s.Last
	}
	info.Failing = thisFails || otherFails
	info.Failures = max(info.Failures, s.Failures)
	info.LastOK = latest(info.LastOK, s.LastOK)
}
