package history

import (
	"testing"
	"time"
)

func held(second int64, pod, key string, fence uint64) Event {
	return Event{Kind: Held, At: time.Unix(second, 0), Pod: pod, Key: key, Fence: fence}
}

func TestCheckHolders(t *testing.T) {
	for name, c := range map[string]struct {
		second Event
		safe   bool
	}{
		"a successor":      {held(5, "b", "k", 8), true},
		"a predecessor":    {held(1, "b", "k", 6), true},
		"another key":      {held(3, "b", "other", 1), true},
		"an overlap":       {held(3, "b", "k", 8), false},
		"one in a process": {held(3, "a", "k", 8), false},
		"a falling fence":  {held(5, "b", "k", 6), false},
		"a repeated fence": {held(5, "b", "k", 7), false},
		"no fence":         {held(5, "b", "other", 0), false},
	} {
		h := History{held(2, "a", "k", 7), held(4, "a", "k", 7), c.second}
		if err := h.CheckHolders(); (err == nil) != c.safe {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestLongestGapCountsBothEnds(t *testing.T) {
	h := History{held(13, "a", "k", 1), held(10, "a", "k", 1), {Kind: Led, At: time.Unix(11, 0)}}
	for _, c := range []struct{ from, to, want int64 }{{9, 14, 3}, {5, 14, 5}, {9, 20, 7}, {20, 22, 2}} {
		if got := h.LongestGap(Held, time.Unix(c.from, 0), time.Unix(c.to, 0)); got != time.Duration(c.want)*time.Second {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
