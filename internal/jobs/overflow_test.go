package jobs

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// dailyJobs returns n jobs whose keys are as random as a UUID.
func dailyJobs(n int) (all []*savedJob) {
	for i := range n {
		from := midnight.Add(time.Duration(i) * 43 * time.Second)
		all = append(all, &savedJob{
			Key:  fmt.Sprintf("billing-%.16x", sha256.Sum256(fmt.Append(nil, i))),
			Kind: Cron, Written: from.Unix(), From: from, Next: from.AddDate(0, 0, 1),
		})
	}
	return all
}

// merged returns the jobs that a new cluster would restore.
func merged(t *testing.T, data []byte, pages [][]byte, digests []string) (all []savedJob, missing int) {
	t.Helper()
	data, missing = Merge(data, pages, digests)
	if err := json.Unmarshal(data, &all); err != nil {
		t.Fatal(err)
	}
	return all, missing
}

func TestFewJobsNeedNoPages(t *testing.T) {
	if s := summarize(dailyJobs(45), new(paginator)); s.Pages != nil || len(s.BeyondPages) > 0 {
		t.Errorf("got %d pages and %d unstored jobs, want none", len(s.Pages), len(s.BeyondPages))
	}
}

func TestPagesKeepTwoThousandJobsEvenIfAllFail(t *testing.T) {
	all := dailyJobs(2000)
	for i, j := range all {
		started := j.From.Add(time.Duration(i*i*7919) % time.Second)
		j.Failures, j.Last = 1, Run{Process: "shop-1", Tick: j.From, Started: started, Ended: started.Add(time.Duration(i * 104729))}
	}
	s := summarize(all, new(paginator))
	got, missing := merged(t, s.Data, s.Pages, Digests(s.Pages))
	if len(got) != len(all) || missing > 0 || len(s.BeyondPages) > 0 {
		t.Errorf("got %d jobs, %d unstored ones and %d missing pages, want all %d", len(got), len(s.BeyondPages), missing, len(all))
	}
	if slices.ContainsFunc(got, func(j savedJob) bool { return j.Failures == 0 || j.IsStale }) {
		t.Error("got a job that is healthy or stale, want every failure")
	}
	if slices.ContainsFunc(s.Pages, func(page []byte) bool { return len(page) > MaxPage }) {
		t.Errorf("got a page of over %d bytes", MaxPage)
	}
}

func TestFullPagesKeepTheEarlierCommands(t *testing.T) {
	all := dailyJobs(600)
	for i, j := range all {
		for len(j.Key) < 400 {
			j.Key += fmt.Sprintf("%x", sha256.Sum256([]byte(j.Key)))
		}
		j.Paused, j.Trigger, j.seniority = i%2 == 0, i%2 == 1, uint64(i+1)
	}
	earlier := all[:400]
	before := summarize(slices.Clone(earlier), new(paginator))
	after := summarize(slices.Clone(all), new(paginator))
	for _, j := range earlier {
		if after.BeyondPages.HasCommand(j.Key) && !before.BeyondPages.Has(j.Key) {
			t.Fatalf("command %d was displaced by a later one", j.seniority)
		}
	}
	got, _ := merged(t, after.Data, after.Pages, nil)
	if len(after.BeyondPages) == 0 || len(got)+len(after.BeyondPages) != len(all) {
		t.Errorf("got %d stored and %d unstored jobs, want some of each, and %d in all", len(got), len(after.BeyondPages), len(all))
	}
}

func TestASmallCommandDoesNotOvertakeALargeOne(t *testing.T) {
	pause := func(seniority uint64, size int) *savedJob {
		return &savedJob{Key: strings.Repeat("k", size), Paused: true, seniority: seniority}
	}
	s := summarize([]*savedJob{pause(1, 3000), pause(2, 3001), pause(3, 3002), pause(4, 1)}, nil)
	if !s.BeyondRecord.HasCommand("k") {
		t.Error("got the last pause in the record, want it to wait for the one before")
	}
}

func TestAPageWithAnotherDigestOnlyAddsStaleJobs(t *testing.T) {
	all := dailyJobs(100)
	old := summarize(all, new(paginator))
	all[0].Paused = true
	latest := summarize(all, new(paginator))
	got, _ := merged(t, latest.Data, old.Pages, Digests(latest.Pages))
	if !got[0].Paused || got[0].IsStale {
		t.Errorf("got %+v, want the record's pause", got[0])
	}
	if !slices.ContainsFunc(got, func(j savedJob) bool { return j.IsStale }) || len(got) != len(all) {
		t.Errorf("got %d jobs, want %d, some of them stale", len(got), len(all))
	}
}

func TestDamagedPagesAreMissing(t *testing.T) {
	s := summarize(dailyJobs(100), new(paginator))
	digests := Digests(s.Pages)
	s.Pages[0], s.Pages[1], s.Pages[2] = nil, []byte("garbage"), s.Pages[2][:len(s.Pages[2])/2]
	if got, missing := merged(t, s.Data, s.Pages, digests); missing != 3 || len(got) <= len(s.InRecord) {
		t.Errorf("got %d jobs and %d missing pages, want more than the record's %d, and 3", len(got), missing, len(s.InRecord))
	}
}
