package compat

import (
	"fmt"
	"net/url"
	"strings"
	"syscall"
	"testing"
)

// The job runs in the release, then in both builds, then in the working tree, and back.
func TestCronRunsNoTickTwiceDuringAnUpdate(t *testing.T) {
	eachReleaseThatMixes(t, func(t *testing.T, release *tree) {
		members, history := leaderFirst(startCluster(t, release, 3, setup{})), newHistory(t)
		run := func(m *member) {
			m.call("cron", "history="+url.QueryEscape(history), nil)
			before := len(read(history))
			m.await("ten more ticks", func() bool { return strings.Count(read(history)[before:], "\n") >= 10 })
		}
		for _, m := range members {
			run(m)
		}
		for _, to := range []*tree{working, release} {
			for _, m := range []*member{members[1], members[0], members[2]} {
				m.cmd.Process.Signal(syscall.SIGTERM)
				m.awaitEnd()
				start(t, to, m)
				leaderFirst(members)
				run(m)
			}
		}
		var last int64
		for line := range strings.Lines(read(history)) {
			var name string
			var tick int64
			if _, err := fmt.Sscan(line, &name, &tick); err != nil || tick <= last {
				t.Errorf("%q follows the tick %d: %v", line, last, err)
			}
			last = tick
		}
	})
}
