package replica

import (
	"testing"
	"time"
)

func TestTimeoutFollowsSlowAnswers(t *testing.T) {
	for _, c := range []struct {
		name     string
		calls    [][2]int64 // when each was sent and answered, in ms
		at, want int64      // ms
	}{
		{"fast answers", [][2]int64{{0, 1}, {50, 51}}, 60, 300},
		{"two slow answers in a row", [][2]int64{{0, 600}, {650, 1150}}, 1200, 1500},
		{"very slow answers", [][2]int64{{0, 1900}, {1950, 3850}}, 3900, 3000},
		{"one pause delays two calls", [][2]int64{{0, 1500}, {500, 1500}}, 1600, 300},
		{"two pauses, far apart", [][2]int64{{0, 1500}, {5000, 6500}}, 6600, 300},
		{"slow answers long ago", [][2]int64{{0, 600}, {650, 1150}}, 7000, 300},
	} {
		var l latency
		for _, call := range c.calls {
			l.add(time.UnixMilli(call[0]), time.UnixMilli(call[1]))
		}
		if got := l.timeout(time.UnixMilli(c.at)).Milliseconds(); got != c.want {
			t.Errorf("%s: the timeout is %d ms, want %d", c.name, got, c.want)
		}
	}
}
