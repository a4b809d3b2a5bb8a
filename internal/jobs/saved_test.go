package jobs

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/raftfsm"
)

func TestPackPrefersPausesAndThenRareTicks(t *testing.T) {
	var all []*savedJob
	for i := range 200 {
		all = append(all, &savedJob{Key: fmt.Sprint("cron-", i), Kind: Cron, From: midnight, Next: midnight.Add(time.Duration(i) * time.Hour)})
	}
	all = append(all, &savedJob{Key: strings.Repeat("&", 2000), Paused: true, seniority: 2}, &savedJob{Key: "mailer", Kind: Singleton, Paused: true, seniority: 1})
	data, omitted := pack(all)
	lost := lossOf(omitted...)
	var kept []savedJob
	if err := json.Unmarshal(data, &kept); err != nil || len(data) > MaxSaved || len(kept) < 70 {
		t.Fatalf("%d jobs in %d bytes: %v", len(kept), len(data), err)
	}
	if kept[0].Key != "mailer" || kept[1].Key != "cron-199" || !slices.Contains(lost.Cron, "cron-1") {
		t.Errorf("the first jobs are %+v, and these are lost: %q", kept[:2], lost.Cron)
	}
	if len(lost.Paused) != 1 || len(kept)+len(lost.Cron) != len(all)-1 {
		t.Errorf("of %d jobs, %d are kept, and %d pauses and %d ticks are lost", len(all), len(kept), len(lost.Paused), len(lost.Cron))
	}
	if data, _ := pack(nil); data != nil {
		t.Errorf("no jobs are saved as %q", data)
	}
}

func TestPackKeepsEachFailureAndAsManyRetriesAsFit(t *testing.T) {
	unpack := func(all []*savedJob) (kept []savedJob, room int) {
		data, _ := pack(all)
		if err := json.Unmarshal(data, &kept); err != nil || len(data) > MaxSaved {
			t.Fatalf("got %d bytes and %v, want valid JSON of at most %d", len(data), err, MaxSaved)
		}
		return kept, MaxSaved - len(data)
	}
	const retryBytes = len(`,"retry":{"tick":"2026-12-17T03:00:00Z","at":"2026-12-18T01:00:00Z"}`)
	for _, ticks := range []time.Time{midnight, {}} {
		for _, count := range []int{1, 50, 70, 500} {
			var all []*savedJob
			for i := range count {
				all = append(all, &savedJob{Key: fmt.Sprint(i), Kind: Cron, From: ticks, Next: ticks})
			}
			healthy, _ := unpack(all)
			for _, j := range all {
				j.Failures, j.Retry = 1000, retry{Tick: midnight, At: midnight}
				j.Last = Run{Process: "shop-1", Started: midnight, Ended: midnight}
			}
			failing, room := unpack(all)
			if len(failing) != len(healthy) {
				t.Errorf("got %d of %d failing jobs, want the %d that fit while healthy", len(failing), count, len(healthy))
			}
			for _, j := range failing {
				if s := j.state(); s.Failures == 0 || s.Last.Err == "" {
					t.Fatalf("one of %d jobs is restored as %+v, want a failure", count, s)
				}
				if j.Retry.At.IsZero() && room >= retryBytes {
					t.Fatalf("one of %d jobs lost its retry with %d bytes left, want fewer than %d", count, room, retryBytes)
				}
			}
		}
	}
}

func TestDetailThatDoesNotFitShowsAsAFailure(t *testing.T) {
	for _, j := range []savedJob{{Trigger: true}, {Retry: retry{At: midnight}}, {Missed: midnight}, {Running: midnight}} {
		j.Kind = Cron
		if got := string(j.encode(withFailure)); !strings.HasSuffix(got, `"written":0,"failures":1}`) {
			t.Errorf("%+v is saved as %s, want only a failure", j, got)
		}
	}
}

// An earlier release knows only From, and runs the latest tick after it.
func TestTakeoverLeavesNothingThatAnEarlierReleaseWouldRun(t *testing.T) {
	r, _ := stubRunner()
	due := midnight.Add(time.Hour)
	j := savedJob{From: midnight, Next: due, Retry: retry{Tick: midnight, At: midnight.Add(time.Minute)}, Trigger: true}
	r.store("report", Cron, 0).takeOver(&j, due)
	entries := j.entries()
	if s := entries[unitPart(0)]; len(entries) != 1 || !s.From.IsZero() || !s.Retry.At.IsZero() || !s.Missed.Equal(due) {
		t.Errorf("the entries are %+v", entries)
	}
}

// The text is that of the first release whose beats have saved jobs. Every later one must read it.
func TestRestoreRecentReadsTheStoredForm(t *testing.T) {
	const stored = `[{"key":"export","kind":"cron","written":1797552000,"from":"2026-12-17T23:00:00Z","next":"2026-12-18T03:00:00Z",
		 "failures":2,"running":"2026-12-17T23:00:00Z","last":{"process":"shop-1","started":"2026-12-17T23:00:01Z"}},
		{"key":"report","kind":"cron","written":1797552000,"next":"2026-12-18T03:00:00Z","missed":"2026-12-16T03:00:00Z",
		 "inherited":{"from":"2026-12-17T03:00:00Z","until":"2026-12-17T04:00:00Z"}}]`
	var grants []raftfsm.GrantInfo
	r, _ := stubRunner()
	r.Now = func() time.Time { return midnight }
	r.Acquire = func(_ context.Context, request session.Request) (Lock, error) {
		grants = append(grants, raftfsm.GrantInfo{Key: request.Keys[0], Value: request.Value, Detached: true, Fence: uint64(len(grants) + 1)})
		return new(stubLock), nil
	}
	if _, err := r.RestoreRecent(t.Context(), []byte(stored), func(f func()) bool { f(); return true }); err != nil {
		t.Fatal(err)
	}
	tick, next := midnight.Add(-time.Hour), midnight.Add(3*time.Hour)
	unfinished := Run{Process: "shop-1", Tick: tick, Started: tick.Add(time.Second), Ended: midnight, Err: unfinishedText}
	want := []Info{
		{Key: "export", Kind: Cron, Next: next, Failures: 3, Failing: true, Last: unfinished},
		{Key: "report", Kind: Cron, Next: next, Missed: next.AddDate(0, 0, -2)},
	}
	if got := List(grants, midnight); !reflect.DeepEqual(got, want) {
		t.Errorf("the jobs are\n%+v, want\n%+v", got, want)
	}
	if got := parseRecords(grants)["report"][0].Inherited; got != (inherited{From: next.AddDate(0, 0, -1), Until: midnight}) {
		t.Errorf("the job continues with %+v", got)
	}
}

// The text is that of the first release that has saved jobs. Every later one must read it.
func TestRestoreReadsTheStoredForm(t *testing.T) {
	const stored = `[{"key":"a%2F%FF","kind":"shards","shards":8,"written":1797552000,"paused":true,"unknown":1},
		{"key":"report","kind":"cron","written":1797552000,"from":"2026-12-17T03:00:00Z","next":"2026-12-18T03:00:00Z",
		 "retry":{"tick":"2026-12-17T03:00:00Z","at":"2026-12-18T01:00:00Z"},"trigger":true},
		{"key":"retired","kind":"singleton","written":1794900000,"paused":true}]`
	var grants []raftfsm.GrantInfo
	r, _ := stubRunner()
	r.Now = func() time.Time { return midnight.Add(time.Minute) }
	r.Acquire = func(_ context.Context, request session.Request) (Lock, error) {
		if request.Detached != entryLifetime-time.Minute {
			t.Errorf("%s lasts for %v", request.Keys, request.Detached)
		}
		grants = append(grants, raftfsm.GrantInfo{Key: request.Keys[0], Value: request.Value, Detached: true, Fence: uint64(len(grants) + 1)})
		return new(stubLock), nil
	}
	atOnce := func(f func()) bool { f(); return true }
	if keys, err := r.Restore(t.Context(), []byte(stored), atOnce); err != nil || len(keys) != 3 {
		t.Fatalf("Restore returned %q, %v", keys, err)
	}
	want := []Info{
		{Key: "a/\xff", Kind: Shards, Shards: 8, Paused: true},
		{Key: "report", Kind: Cron, Triggered: true, Next: midnight.Add(3 * time.Hour), Retry: midnight.Add(time.Hour)},
	}
	if got := List(grants, r.Now()); !reflect.DeepEqual(got, want) {
		t.Errorf("the jobs are\n%+v, want\n%+v", got, want)
	}
	if _, err := r.Restore(t.Context(), []byte(`{}`), atOnce); err == nil {
		t.Error("Restore has accepted an object")
	}
}
