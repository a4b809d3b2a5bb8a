package backend

import (
	"testing"
	"time"
)

func TestLeaderLogReportsOnlyLongOutages(t *testing.T) {
	var l leaderLog
	start := time.Now()
	for _, c := range []struct {
		after  time.Duration
		leader bool
		took   time.Duration // 0: nothing is logged

		emptied bool
	}{
		{0, false, 0, false}, // Join reports why it waits
		{time.Minute, true, 0, false},
		{61 * time.Second, false, 0, false},
		{62 * time.Second, true, 0, false}, // an ordinary election
		{70 * time.Second, false, 0, false},
		{72 * time.Second, false, 2 * time.Second, false},
		{73 * time.Second, false, 0, false},
		{102 * time.Second, false, 32 * time.Second, false},
		{132 * time.Second, false, 0, false},
		// An operator has started the missing voters with empty DataDirs.
		{140 * time.Second, false, 70 * time.Second, true},
		{141 * time.Second, false, 0, true},
		{162 * time.Second, false, 92 * time.Second, true},
		{170 * time.Second, true, 100 * time.Second, false},
		{171 * time.Second, true, 0, false},
	} {
		took, log := l.observe(start.Add(c.after), c.leader, c.emptied)
		if log != (c.took > 0) || log && took != c.took {
			t.Errorf("after %v, leader known %v: %v without a leader, logged %v; want %v", c.after, c.leader, took, log, c.took)
		}
	}
}
