package jobs

import (
	"bytes"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/metrics"
	"github.com/godistlock/distlock/raftfsm"
)

// The dashboard and the metrics read every job's record from a replica's state, and records grow
// with the fleet. Most of a record consists of participant locks (the scheduler lock,
// registrations, candidates and subscriptions), which only show that a process is participating.
// They are nearly identical, so readers decode just a few of them.

var (
	// participantParts lists the kinds of locks that show that a process is participating in a job, in
	// order of preference. The scheduler lock comes first, because in v0.2.0 it is the only sign that
	// the process running a tick is alive.
	participantParts = []string{schedulerLockPart, alivePart, candidatePart, subscriptionPart}
	coreParts        = []string{controlPart, statePart}
)

// afterParts is appended to a job record's prefix to get a key that sorts after all of the record's
// keys. This works because the rest of each key is ASCII.
const afterParts = "\xff"

// recordPrefixes yields the prefixes of v's records in order, starting after the given one.
func recordPrefixes(v *raftfsm.View, after string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for prefix := nextRecord(v, after); prefix != ""; prefix = nextRecord(v, prefix) {
			if !yield(prefix) {
				return
			}
		}
	}
}

// nextRecord returns the prefix of the first job record after the given one, or "" if there is
// none.
func nextRecord(v *raftfsm.View, last string) (next string) {
	after := ""
	if last != "" {
		after = last + afterParts
	}
	v.EachKey(Prefix, after, func(k raftfsm.KeyCounts) bool {
		if prefix, _ := splitKey(k.Key); prefix != last {
			next = prefix
		}
		return next == ""
	})
	return next
}

// splitKey splits a key that begins with Prefix into its record's prefix and the rest. Both are ""
// if the key belongs to no record.
func splitKey(key string) (prefix, part string) {
	_, part, found := strings.Cut(key[len(Prefix):], "/")
	if !found {
		return "", ""
	}
	return key[:len(key)-len(part)], part
}

// excerpt holds a subset of one record's entries. Its memory is reused from one record to the next.
type excerpt struct {
	view    *raftfsm.View
	prefix  string
	key     string // the job's key, as the application names it
	entries record
}

// add decodes the grant g and appends it to x.entries, unless it is already there or isn't a valid
// entry of a job record.
func (x *excerpt) add(g raftfsm.GrantInfo) {
	for i := range x.entries {
		if x.entries[i].grant.Fence == g.Fence {
			return
		}
	}
	x.decode(g)
}

func (x *excerpt) decode(g raftfsm.GrantInfo) {
	n := len(x.entries)
	x.entries = append(x.entries, entry{})
	key, isEntry := x.entries[n].parse(g)
	if !isEntry {
		x.entries = x.entries[:n]
		return
	}
	x.key = key
}

// eachOfOutline calls f for the locks that summarize a job's record: all of its control and state
// entries, plus one lock that shows that some process is participating in the job.
func eachOfOutline(v *raftfsm.View, prefix string, f func(raftfsm.GrantInfo)) {
	for _, part := range coreParts {
		v.EachHolder(prefix+part, true, func(g raftfsm.GrantInfo) bool {
			f(g)
			return true
		})
	}
	for _, part := range participantParts {
		if g, found := firstGrant(v, prefix+part); found {
			f(g)
			return
		}
	}
}

// firstGrant returns the first grant of the keys that begin with prefix.
func firstGrant(v *raftfsm.View, prefix string) (first raftfsm.GrantInfo, found bool) {
	v.EachHolder(prefix, true, func(g raftfsm.GrantInfo) bool {
		first, found = g, true
		return false
	})
	return first, found
}

// readOutline resets x to the entries that summarize a job's record:
//
//   - the control and state entries,
//   - one lock that shows that some process is participating in the job, and
//   - the registration lock of each process that has a run in progress.
//
// If the job is a singleton with no run in progress, readOutline also looks for a process that is
// still running the job after losing its lock.
func (x *excerpt) readOutline(prefix string) {
	x.prefix = prefix
	x.entries = x.entries[:0]
	eachOfOutline(x.view, prefix, x.decode)
	isRunning := false
	for _, e := range x.entries {
		if e.Current.Process == "" {
			continue
		}
		if registration, found := firstGrant(x.view, prefix+alivePart+e.Owner); found {
			x.add(registration)
			isRunning = true
		}
	}
	if !isRunning && slices.ContainsFunc(x.entries, func(e entry) bool { return e.Kind == Singleton }) {
		x.addLocklessRuns()
	}
}

// addLocklessRuns finds the processes that are still running the job although they have lost the
// job's lock, and adds their registration locks to x.
func (x *excerpt) addLocklessRuns() {
	x.view.EachHolder(x.prefix+alivePart, true, func(g raftfsm.GrantInfo) bool {
		if bytes.Contains(g.Value, []byte(`"current":`)) {
			x.add(g)
		}
		return true
	})
}

// sampleParticipants adds a representative sample of the locks that show which processes
// participate in the job: the oldest and newest lock of each kind, and one for each distinct cron
// schedule.
func (x *excerpt) sampleParticipants() {
	profiles := map[string]bool{}
	for _, part := range participantParts {
		var oldest, newest raftfsm.GrantInfo
		x.view.EachHolder(x.prefix+part, true, func(g raftfsm.GrantInfo) bool {
			if oldest.Fence == 0 || g.Fence < oldest.Fence {
				oldest = g
			}
			if g.Fence > newest.Fence {
				newest = g
			}
			// Tell schedules apart without decoding the JSON. The fields that differ between processes
			// precede "schedule", so the text after that field name is the same for equal schedules.
			if _, encoded, _ := bytes.Cut(g.Value, []byte(`"schedule":`)); !profiles[string(encoded)] {
				profiles[string(encoded)] = true
				x.add(g)
			}
			return true
		})
		x.add(oldest)
		x.add(newest)
	}
}

// readAll resets x to the complete record.
func (x *excerpt) readAll() {
	x.entries = x.entries[:0]
	x.view.EachHolder(x.prefix, true, func(g raftfsm.GrantInfo) bool {
		x.decode(g)
		return true
	})
}

// finishUnlockedShards marks cancelled runs as finished if their shard is no longer locked. The
// shard's next holder normally does that, but nobody acquires a paused shard, so the run would
// appear to hang.
func (x *excerpt) finishUnlockedShards() {
	for i, e := range x.entries {
		if e.Kind != Shards || !e.Stopping {
			continue
		}
		unit, _, _ := strings.Cut(strings.TrimPrefix(e.part, statePart), "/")
		if _, held := x.view.Grant(x.key+"/"+unit, 0); !held {
			x.entries[i].state, _ = e.stateForNextHolder(e.written(), true)
		}
	}
}

func (x *excerpt) info(now time.Time) Info {
	x.finishUnlockedShards()
	x.entries.sort()
	return x.entries.info(x.key, now.UTC())
}

// infos yields each job in v with its record prefix, starting after the given prefix.
func infos(v *raftfsm.View, after string, now time.Time) iter.Seq2[string, Info] {
	return func(yield func(string, Info) bool) {
		x := excerpt{view: v}
		for prefix := range recordPrefixes(v, after) {
			x.readOutline(prefix)
			x.sampleParticipants()
			if !x.entries.exists() {
				continue
			}
			info := x.info(now)
			// The sample suggests that the job's processes disagree on the schedule. The report must then
			// name every process, so read the whole record.
			if info.Schedules != nil {
				x.readAll()
				info = x.info(now)
			}
			if !yield(prefix, info) {
				return
			}
		}
	}
}

// ListView is like List, but reads from a replica's state.
func ListView(v *raftfsm.View, now time.Time) (all []Info) {
	for _, info := range infos(v, "", now) {
		all = append(all, info)
	}
	slices.SortFunc(all, byKey)
	return all
}

func byKey(a, b Info) int { return strings.Compare(a.Key, b.Key) }

// Metrics returns the metrics for the jobs in v, sorted by key. It omits jobs that are about to
// expire (see Info.Expiring). The cost doesn't grow with the number of processes that participate
// in a job, except for a singleton job that isn't running.
func Metrics(v *raftfsm.View, now time.Time) (all []metrics.Job) {
	x := excerpt{view: v}
	for prefix := range recordPrefixes(v, "") {
		x.readOutline(prefix)
		if !x.entries.exists() {
			continue
		}
		if info := x.info(now); !info.Expiring {
			all = append(all, info.metrics())
		}
	}
	slices.SortFunc(all, func(a, b metrics.Job) int { return strings.Compare(a.Key, b.Key) })
	return all
}

func (info Info) metrics() metrics.Job {
	return metrics.Job{
		Key: info.Key, Kind: string(info.Kind), Running: info.Runs, Failures: info.Failures,
		Paused: info.Paused, Missed: !info.Missed.IsZero(), NeverDue: info.NeverDue, LastOK: info.LastOK, Next: info.Next,
	}
}
