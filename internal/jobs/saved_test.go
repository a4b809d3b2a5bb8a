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
	all = append(all, &savedJob{Key: strings.Repeat("&", 2000), Paused: true}, &savedJob{Key: "mailer", Kind: Singleton, Paused: true})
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
