package base

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestRepeats(t *testing.T) {
	var r LogLimiter
	var at []time.Duration
	start := time.Unix(1e9, 0)
	for d := time.Duration(0); d < time.Hour; d += time.Second {
		if r.Allow(start.Add(d)) {
			at = append(at, d)
		}
	}
	want := []time.Duration{0, 30 * time.Second, 90 * time.Second, 210 * time.Second, 450 * time.Second, 930 * time.Second}
	if len(at) < len(want) || len(at) > 12 {
		t.Fatalf("logged at %v", at)
	}
	for i := range want {
		if at[i] != want[i] {
			t.Errorf("logged at %v, want %v", at, want)
		}
	}
	if !r.Allow(start.Add(3*time.Hour)) || r.Allow(start.Add(3*time.Hour+29*time.Second)) || !r.Allow(start.Add(3*time.Hour+30*time.Second)) {
		t.Error("a condition that returns after hours is not new")
	}
}

func TestEachKeyBacksOffOnItsOwn(t *testing.T) {
	var r LogLimiter
	start := time.Unix(1e9, 0)
	got := map[string][]int{}
	for second := range 3000 {
		for key, begins := range map[string]int{"early": 0, "late": 1000} {
			if second >= begins && r.Allow(start.Add(time.Duration(second)*time.Second), key) {
				got[key] = append(got[key], second)
			}
		}
	}
	for key, want := range map[string][]int{
		"early": {0, 30, 90, 210, 450, 930, 1530, 2130, 2730},
		"late":  {1000, 1030, 1090, 1210, 1450, 1930, 2530},
	} {
		if !slices.Equal(got[key], want) {
			t.Errorf("%q is logged at the seconds %v, want %v", key, got[key], want)
		}
	}
}

// A condition that recurs only every few minutes, such as a slow scrape, backs off too.
func TestRareConditionBacksOff(t *testing.T) {
	var r LogLimiter
	start := time.Unix(1e9, 0)
	lines := 0
	for d := time.Duration(0); d < 2*time.Hour; d += 5 * time.Minute {
		r.Allow(start.Add(d), fmt.Sprint("other ", d))
		if r.Allow(start.Add(d), "scrape") && d >= time.Hour {
			lines++
		}
	}
	if lines != 6 {
		t.Errorf("got %d lines in the second hour, want 6", lines)
	}
}

// A peer with many addresses, such as those of an IPv6 network, fills neither log nor memory.
func TestManyKeysDoNotFloodTheLog(t *testing.T) {
	var r LogLimiter
	now := time.Unix(1e9, 0)
	lines := 0
	for i := range 5000 {
		if r.Allow(now, fmt.Sprint(i)) {
			lines++
		}
	}
	if lines != maxConditions || len(r.conditions) != maxConditions {
		t.Errorf("%d lines and %d keys, want %d of both", lines, len(r.conditions), maxConditions)
	}
	if !r.Allow(now.Add(2*time.Minute), "new") || len(r.conditions) != 1 {
		t.Errorf("two minutes later: %d keys, want only the new one", len(r.conditions))
	}
}

func TestEventsDoNotBackOff(t *testing.T) {
	var r LogLimiter
	start := time.Unix(1e9, 0)
	for minute := range 60 {
		now := start.Add(time.Duration(minute) * time.Minute)
		if !r.AllowEvent(now, "report") {
			t.Errorf("the event of minute %d is dropped, want it logged", minute)
		}
		if r.AllowEvent(now.Add(59*time.Second), "report") {
			t.Errorf("a second event in minute %d is logged, want it dropped", minute)
		}
	}
}
