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

// The dashboard and the metrics read the records of all jobs from the state of a replica, and a
// record grows with the fleet. Most of its locks are participant locks: the turn, registrations,
// candidates and subscriptions, which show only that a process takes part. They say nearly the
// same, so a reader decodes only a few of them.

var (
	// The turn is first, because release v0.2.0 has no other sign that the process of a tick lives.
	participantParts = []string{turnPart, alivePart, candidatePart, subscriptionPart}
	coreParts        = []string{controlPart, statePart}
)

// afterParts sorts after all parts of a record, because those are ASCII.
const afterParts = "\xff"

// recordPrefixes yields the prefix of each record in v that sorts after the prefix after.
func recordPrefixes(v *raftfsm.View, after string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for prefix := nextRecord(v, after); prefix != ""; prefix = nextRecord(v, prefix) {
			if !yield(prefix) {
				return
			}
		}
	}
}

// nextRecord returns the prefix of the record that follows the prefix last, or "" at the end.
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

// splitKey splits a key that begins with Prefix. prefix is "" if the key belongs to no record.
func splitKey(key string) (prefix, part string) {
	_, part, found := strings.Cut(key[len(Prefix):], "/")
	if !found {
		return "", ""
	}
	return key[:len(key)-len(part)], part
}

// excerpt is some entries of one record. It reuses its memory for the next record.
type excerpt struct {
	view    *raftfsm.View
	prefix  string
	key     string // the job's key, as the application names it
	entries record
}

// add decodes g, unless x has it already or it is no entry.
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

// eachOfOutline calls f for the outline of a record: its control and state entries, and one
// participant lock.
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

// readOutline replaces x by the outline of a record, with the registration of each call that has a
// run. For a singleton without one, it looks for a run that has lost its lock.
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

// addLocklessRuns adds the registrations in which reportLostLock has described a run.
func (x *excerpt) addLocklessRuns() {
	x.view.EachHolder(x.prefix+alivePart, true, func(g raftfsm.GrantInfo) bool {
		if bytes.Contains(g.Value, []byte(`"current":`)) {
			x.add(g)
		}
		return true
	})
}

// sampleParticipants adds the locks that stand for all participants: the oldest and the newest of
// each part, and one for each profile of a schedule.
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
			// The fields that differ between all calls come before this one.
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

// readAll replaces x by its whole record.
func (x *excerpt) readAll() {
	x.entries = x.entries[:0]
	x.view.EachHolder(x.prefix, true, func(g raftfsm.GrantInfo) bool {
		x.decode(g)
		return true
	})
}

// endUnlockedShards ends the cancelled runs of shards that have lost their locks. That is normally
// up to the next holder, but a paused shard has none, so its run would appear to hang.
func (x *excerpt) endUnlockedShards() {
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
	x.endUnlockedShards()
	x.entries.sort()
	return x.entries.info(x.key, now.UTC())
}

// infos yields the jobs of v whose records sort after the prefix after, each with its prefix.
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
			if info.Schedules != nil { // the groups name each process
				x.readAll()
				info = x.info(now)
			}
			if !yield(prefix, info) {
				return
			}
		}
	}
}

// ListView is List for the state of a replica.
func ListView(v *raftfsm.View, now time.Time) (all []Info) {
	for _, info := range infos(v, "", now) {
		all = append(all, info)
	}
	slices.SortFunc(all, byKey)
	return all
}

func byKey(a, b Info) int { return strings.Compare(a.Key, b.Key) }

// Metrics returns the jobs of v in the order of their keys. No metric describes the participants,
// so the cost depends on the number of processes only for a singleton that isn't running.
func Metrics(v *raftfsm.View, now time.Time) (all []metrics.Job) {
	x := excerpt{view: v}
	for prefix := range recordPrefixes(v, "") {
		x.readOutline(prefix)
		if x.entries.exists() {
			all = append(all, x.info(now).metrics())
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
