package jobs

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/godistlock/distlock/raftfsm"
)

const (
	// lateAfter is how long after its time a tick that has not started counts as missed. The help text
	// of the metric tick_missed names this value.
	lateAfter = time.Minute
	// blockedAfter is longer than any pause between two runs of a singleton or shard.
	blockedAfter = 2 * maxPause
)

// Info describes a job. For shards, it sums up all of them. Its JSON is part of wire.CallJobs, so
// a field keeps its name, also in ScheduleGroup.
type Info struct {
	Key     string   `json:"-"`
	Kind    Kind     `json:"Kind"`
	Shards  int      `json:"Shards"`  // 0 for other kinds
	Running []string `json:"Running"` // the processes that run the job now, sorted, each once
	// the runs in progress, except hung ones: at most 1, or Shards
	Runs       int       `json:"Runs"`
	Since      time.Time `json:"Since"`      // start of the oldest run in progress
	HasProcess bool      `json:"HasProcess"` // some process runs the job or waits to run it
	Paused     bool      `json:"Paused"`
	Triggered  bool      `json:"Triggered"` // a run was requested and has not started
	Next       time.Time `json:"Next"`      // zero unless a cron job is not paused and has a next tick
	// the run that ended last; the latest failure while Failing
	Last   Run       `json:"Last"`
	LastOK time.Time `json:"LastOK"` // end of the last run that succeeded

	// Failures counts the consecutive runs that failed. It is 0 again after a success, and after a
	// singleton or shard has run for a minute.
	Failures int `json:"Failures"`
	// Failing says that Failures needs attention. A singleton or shard that has lost its process or
	// its lock once, and runs again, has only failed over.
	Failing bool `json:"Failing"`
	// Retry is when the failed tick of a cron job runs again, or zero.
	Retry time.Time `json:"Retry"`
	// Manual says that a cron job waits for triggers if it has no next tick.
	Manual bool `json:"Manual"`
	// Schedules is nil unless the calls of a cron job may have different ticks.
	Schedules []ScheduleGroup `json:"Schedules"`
	// Missed is a tick that was skipped before the last run, or that is a minute overdue now.
	Missed time.Time `json:"Missed"`
	// NeverDue says that the schedule of a cron job has had no tick and has no next one.
	NeverDue bool `json:"NeverDue"`
	// Blocked says that processes have waited for two minutes to run a singleton or shards, in vain.
	Blocked bool `json:"Blocked"`
}

// List returns the jobs whose records are among grants, in the order of their keys. It is pure.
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
	for _, e := range slices.Backward(r) {
		unit, _, _ := strings.Cut(strings.TrimPrefix(e.part, statePart), "/")
		switch {
		case e.Kind != info.Kind || e.Shards != info.Shards: // an earlier version of the program
		case strings.HasPrefix(e.part, statePart) && !seen[unit]:
			seen[unit] = true
			info.add(e, now, liveOwners[e.Owner], r.hangOf(e, info.lockKey(unit), now))
		}
	}
	if e, found := r.locklessRun(); found && len(info.Running) == 0 { // no state has this run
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

// lockKey returns the key under which a unit of the job runs.
func (info *Info) lockKey(unit string) string {
	if info.Kind == Shards {
		return info.Key + "/" + unit
	}
	return info.Key
}

// add includes the state of one unit. hung is nil unless its run should have returned.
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
			s.end(e.Kind, hung.since, hung.text)
			s.Last.Err = hung.text // end truncates it, and operators need the whole key
			break
		}
		info.Runs++
		if e.Kind != Cron && now.Sub(run.Started) >= steadyAfter {
			s.Failures = 0
		}
		hasFailedOver = e.Kind != Cron && s.TakenOver && s.Failures == 1
	}
	// A failing unit comes before one that works. Among equal ones, the run that ended last counts.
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
