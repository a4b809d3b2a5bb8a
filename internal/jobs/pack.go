package jobs

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strings"
)

// One outage can make all jobs fail, and a failing job needs more room in the witness record. It
// must not be dropped just then. So jobs are selected by their healthy size, and a reserve lets
// each of them record that it has failed. Retries and other details share what is left.

const (
	// maxHealthy is the room for healthy jobs, in bytes. It is half of a witness record.
	maxHealthy = 8 << 10
	// MaxSaved is the most bytes that Save returns. It includes the reserve.
	MaxSaved = maxHealthy + maxHealthy/4
	// minHealthy is the least size with which a job counts, so that the reserve covers its failure.
	minHealthy = 4 * len(`,"failures":1`)
	// nearlyFull is the room below which the first job that does not fit ends the search for
	// smaller ones. Otherwise each beat could encode thousands of jobs for the last few bytes.
	nearlyFull = 256
)

// detail says how much of a savedJob is encoded. Each level includes those before it.
type detail int

const (
	asIfHealthy detail = iota
	withFailure
	withPendingRuns
	withResults
	withLastRun
)

// encode returns j as JSON, or nil if it has nothing to save at level. If level leaves out a retry,
// a trigger, a miss or an open run, the job shows a failure instead.
func (j *savedJob) encode(level detail) []byte {
	if j.hasOnlyDeaths() && level < withResults {
		return nil
	}
	form := savedJob{
		Key: j.Key, Kind: j.Kind, Shards: j.Shards, Written: j.Written, Paused: j.Paused,
		From: j.From, Next: j.Next, Inherited: j.Inherited,
	}
	dropsPendingRun := level < withPendingRuns && (j.Trigger || !j.Retry.At.IsZero())
	if level >= withFailure && (j.needsAttention() || !j.Running.IsZero() || dropsPendingRun) {
		form.Failures = 1
	}
	if level >= withPendingRuns {
		form.Retry, form.Trigger = j.Retry, j.Trigger
	}
	if level >= withResults {
		form.Failures, form.Missed, form.Running = j.Failures, j.Missed, j.Running
		form.Deaths = j.Deaths
	}
	if level >= withLastRun {
		form.Last = j.Last
	}
	item, _ := json.Marshal(form) // only a time can fail, and these were decoded from JSON
	return item
}

// cost returns the bytes that item takes in a JSON array, with the comma or bracket after it.
func cost(item []byte) int {
	if item == nil {
		return 0
	}
	return len(item) + len(",")
}

// pack encodes as many of the jobs as fit, the most important first. It reorders all.
func pack(all []*savedJob) (data []byte, omitted []*savedJob) {
	slices.SortFunc(all, byImportance)
	kept, omitted := selectJobs(slices.DeleteFunc(slices.Clone(all), (*savedJob).hasOnlyDeaths))
	for _, j := range all {
		if j.hasOnlyDeaths() && len(kept) < MaxSaved/minHealthy { // no more can fit
			kept = append(kept, j)
		}
	}
	items := make([][]byte, len(kept))
	room := MaxSaved - len("[")
	for level := withFailure; level <= withLastRun; level++ {
		for i, j := range kept {
			item := j.encode(level)
			if growth := cost(item) - cost(items[i]); item != nil && growth <= room {
				items[i] = item
				room -= growth
			}
		}
	}
	items = slices.DeleteFunc(items, func(item []byte) bool { return item == nil })
	if len(items) == 0 {
		return nil, omitted
	}
	return slices.Concat([]byte("["), bytes.Join(items, []byte(",")), []byte("]")), omitted
}

func byImportance(a, b *savedJob) int {
	if order := cmp.Compare(b.importance(), a.importance()); order != 0 {
		return order
	}
	return strings.Compare(a.Key, b.Key)
}

// selectJobs returns the jobs that fit into maxHealthy, in the order of all.
func selectJobs(all []*savedJob) (kept, omitted []*savedJob) {
	room := maxHealthy - len("[")
	for i, j := range all {
		switch size := max(cost(j.encode(asIfHealthy)), minHealthy); {
		case size <= room:
			kept = append(kept, j)
			room -= size
		case room < nearlyFull:
			return kept, append(omitted, all[i:]...)
		default:
			omitted = append(omitted, j)
		}
	}
	return kept, omitted
}
