package wire

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestQuantilesAreWithinSevenPercent(t *testing.T) {
	for d := 20 * time.Microsecond; d < 2*time.Minute; d += d / 50 {
		var s LatencyHistogram
		for _, each := range []time.Duration{-1, d, time.Hour} {
			s.Add(each)
		}
		if got := s.Quantile(0.5); (got - d).Abs() > d*7/100 {
			t.Errorf("the median is %s, want %s", got, d)
		}
	}
}

func TestAHotKeyOutlastsManyOthers(t *testing.T) {
	var keys WorstKeys
	for i := range 10_000 {
		keys.Add(KeyCalls{Key: fmt.Append(nil, i), GaveUp: 2})
		if i >= 1000 && i%10 == 0 {
			keys.Add(KeyCalls{Key: []byte("hot"), GaveUp: 1})
		}
	}
	if len(keys) != MaxReported || !slices.ContainsFunc(keys, func(k KeyCalls) bool { return k.GaveUp == 900 }) {
		t.Errorf("%d keys: %v", len(keys), keys)
	}
}
