package jobs

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/session"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
)

func TestPauseGrowsAfterShortRunsThatEndInADeath(t *testing.T) {
	var e entry
	var pauses []float64
	for _, seconds := range []time.Duration{1, 1, 59, 1, 1, 60, 1} {
		e.Current = Run{Process: "a", Started: midnight.Add(-seconds * time.Second)}
		e.state, _ = e.stateForNextHolder(midnight, false)
		pauses = append(pauses, e.NotBefore.Sub(midnight).Seconds())
	}
	if want := []float64{1, 4, 16, 60, 60, 1, 4}; !slices.Equal(pauses, want) {
		t.Errorf("the pauses are %v seconds, want %v", pauses, want)
	}
}

// A cron job may save its state between the end of the backoff and the start of the run. A witness
// heartbeat that reads this state must still find the crash, or a takeover would reset the backoff.
func TestACrashStaysRecentAfterItsBackoffUntilARunFinishes(t *testing.T) {
	now := midnight.Add(2 * time.Second)
	runner := new(Runner)
	runner.Now = func() time.Time { return now }
	crashed := entry{state: state{Current: Run{Process: "a", Started: midnight}}}
	u := unit{store: runner.store("job", Cron, 0)}
	u.state, _ = crashed.stateForNextHolder(midnight, false)

	if err := u.awaitCrashBackoff(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := u.recentDeaths(now); got != 1 {
		t.Errorf("after the backoff, recentDeaths() = %d, want 1", got)
	}
	u.Current = Run{Process: "b", Started: now}
	u.finish(nil)
	if got := u.recentDeaths(now); got != 0 || !u.NotBefore.IsZero() {
		t.Errorf("after a run, recentDeaths() = %d and NotBefore = %v, want neither", got, u.NotBefore)
	}
}

func TestLargestEntryFitsALockAndKeepsItsKey(t *testing.T) {
	now := midnight.Add(time.Nanosecond)
	run := Run{Process: strings.Repeat("n", wire.MaxName), Tick: now, Started: now}
	s := state{Current: run, LastOK: now, NotBefore: now, From: now, Planned: now, Next: now, Missed: now, Triggered: wire.MaxFence}
	s.endRun(Cron, now, strings.Repeat("\x00", 1<<20))
	s.Current = run
	s.Panicked = now
	s.Stopping, s.CancelledBy = true, "a rejected fencing token"
	for _, key := range []string{"a/b%", "\xff", strings.Repeat("\xfe", wire.MaxKey)} {
		st := new(Runner).store(key, Cron, 0)
		request, err := st.describe(entry{state: s}, session.Request{})
		if err != nil || len(request.Value) > wire.MaxValue {
			t.Fatalf("the value has %d bytes: %v", len(request.Value), err)
		}
		grants := []raftfsm.GrantInfo{{Key: st.prefix + "state/0/x", Value: request.Value}, {Key: Prefix + "of the application"}}
		if all := List(grants, now); len(all) != 1 || all[0].Key != key {
			t.Errorf("the jobs are %+v, want one with the key %q", all, key)
		}
	}
}

func TestRenewedPauseDoesNotOutlastAResume(t *testing.T) {
	grant := func(part string, fence, origin uint64) raftfsm.GrantInfo {
		value, _ := json.Marshal(entry{header: header{Kind: Singleton}, Origin: origin})
		return raftfsm.GrantInfo{Key: Prefix + "k/" + part + "x", Fence: fence, Value: value}
	}
	for origin, want := range map[uint64]bool{1: false, 3: true, 0: true} {
		if got := List([]raftfsm.GrantInfo{grant(resumedPart, 2, 0), grant(pausedPart, 4, origin)}, midnight)[0].Paused; got != want {
			t.Errorf("with the origin %d, Paused is %v", origin, got)
		}
	}
}
