package base

import (
	"fmt"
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

func TestEachKeyIsDueOnceAMinute(t *testing.T) {
	var r KeyedLogLimiter
	start := time.Unix(1e9, 0)
	for _, c := range []struct {
		after time.Duration
		key   string
		want  bool
	}{
		{0, "a", true}, {0, "a", false}, {time.Second, "b", true}, {time.Minute - 1, "a", false},
		{time.Minute, "a", true}, {time.Minute, "b", false}, {time.Minute + time.Second, "b", true},
		{2*time.Minute - 1, "a", false}, {2 * time.Minute, "a", true},
	} {
		if got := r.Allow(start.Add(c.after), c.key); got != c.want {
			t.Errorf("%q after %s: due is %v", c.key, c.after, got)
		}
	}
}

// A peer with many addresses, such as those of an IPv6 network, fills neither log nor memory.
func TestManyKeysDoNotFloodTheLog(t *testing.T) {
	var r KeyedLogLimiter
	now := time.Unix(1e9, 0)
	lines := 0
	for i := range 5000 {
		if r.Allow(now, fmt.Sprint(i)) {
			lines++
		}
	}
	if lines != maxRepeatKeys || len(r.last) != maxRepeatKeys {
		t.Errorf("%d lines and %d keys, want %d of both", lines, len(r.last), maxRepeatKeys)
	}
	if !r.Allow(now.Add(2*time.Minute), "new") || len(r.last) != 1 {
		t.Errorf("two minutes later: %d keys, want only the new one", len(r.last))
	}
}
