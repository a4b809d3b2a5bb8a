package jobs

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strings"
)

// A single outage can make every job fail, and a failing job takes up more space in the witness
// record. That is the worst time to drop a job, so we select jobs by their size when healthy, and
// reserve enough space for each to record a failure. Retries and other details share what's left.

const (
	// maxHealthy is how many bytes the saved jobs may take up, not counting any failure information.
	// It is half of a witness record.
	maxHealthy = 8 << 10
	// MaxSaved is the maximum size of Summary.Data in bytes, including the reserve for failures.
	MaxSaved = maxHealthy + maxHealthy/4
	// minHealthy is the minimum number of bytes that a job counts for against maxHealthy. The reserve
	// for failures is a quarter of maxHealthy. Counting each job as at least four times the size of a
	// failure count therefore ensures that the reserve has room for every job to fail.
	minHealthy = 4 * len(`,"failures":1`)
	// Once fewer than nearlyFull bytes of the budget are left, we stop at the first job that doesn't
	// fit, rather than looking for smaller ones. Otherwise each witness heartbeat could encode
	// thousands of jobs to fill the last few bytes.
	nearlyFull = 256
)

// detail selects how much of a savedJob is encoded. Each level includes the previous ones.
type detail int

const (
	asIfHealthy detail = iota
	withFailure
	withPendingRuns
	withResults
	withLastRun
)

// encode returns j as JSON, or nil if there is nothing to save at the given level of detail. Lower
// levels omit pending retries and triggers, missed ticks and unfinished runs. A job that loses any
// of these is saved as failed instead, except at the asIfHealthy level.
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
	item, _ := json.Marshal(form) // can't fail: all times were decoded from valid JSON
	return item
}

// cost returns the size of item in a JSON array, including the comma or bracket that follows it.
func cost(item []byte) int {
	if item == nil {
		return 0
	}
	return len(item) + len(",")
}

// pack encodes as many jobs as will fit in MaxSaved bytes, most important first. It reorders the
// slice that it is given.
func pack(all []*savedJob) (data []byte, omitted []*savedJob) {
	slices.SortFunc(all, byImportance)
	kept, omitted := selectJobs(slices.DeleteFunc(slices.Clone(all), (*savedJob).hasOnlyDeaths))
	for _, j := range all {
		// Jobs that only have a crash count go last. Stop adding them once no more could possibly fit.
		if j.hasOnlyDeaths() && len(kept) < MaxSaved/minHealthy {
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
	return arrayOf(items), omitted
}

// arrayOf returns the JSON array with the given items.
func arrayOf(items [][]byte) []byte {
	return slices.Concat([]byte("["), bytes.Join(items, []byte(",")), []byte("]"))
}

func byImportance(a, b *savedJob) int {
	if order := cmp.Compare(b.importance(), a.importance()); order != 0 {
		return order
	}
	if order := cmp.Compare(a.seniority, b.seniority); order != 0 {
		return order
	}
	return strings.Compare(a.Key, b.Key)
}

// selectJobs splits the jobs into those that fit in maxHealthy bytes and those that don't,
// preserving their order.
//
// A command never overtakes an earlier one that didn't fit. It would be confirmed to its caller,
// and then be displaced as soon as there is room for the earlier one.
func selectJobs(all []*savedJob) (kept, omitted []*savedJob) {
	room := maxHealthy - len("[")
	hasOmittedCommand := false
	for i, j := range all {
		switch size := max(cost(j.encode(asIfHealthy)), minHealthy); {
		case hasOmittedCommand && j.hasCommand():
			omitted = append(omitted, j)
		case size <= room:
			kept = append(kept, j)
			room -= size
		case room < nearlyFull:
			return kept, append(omitted, all[i:]...)
		default:
			omitted = append(omitted, j)
			hasOmittedCommand = hasOmittedCommand || j.hasCommand()
		}
	}
	return kept, omitted
}
