//go:build long || slowbuild

package jobcuts_test

import (
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// A new cluster's first leader calls Leave while it restores the jobs. Either it finishes the
// restore, or its successor must repeat it.
func TestLeavingLeaderLosesNoRestoredJob(t *testing.T) {
	isRequest := func(c raftfsm.Command) bool { return requests(c, wire.RecordPrefix) }
	isGrant := func(c raftfsm.Command) bool {
		_, isEnd := c.(raftfsm.EndGracePeriod)
		return isEnd
	}
	for name, c := range map[string]struct {
		after func(raftfsm.Command) bool
		delay time.Duration
	}{
		"requested": {isRequest, 0},
		"proposed":  {isGrant, 0},
		"granted":   {isGrant, time.Millisecond},
		"detaching": {isGrant, 3 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			world.Run(t, 1, func(w *world.World) { leaveDuringRestore(w, c.after, c.delay) })
		})
	}
}

// leaveDuringRestore calls Leave in the first leader, delay after it has stored a command for which
// after returns true.
func leaveDuringRestore(w *world.World, after func(raftfsm.Command) bool, delay time.Duration) {
	r := newRun(w, fault{sessionTTL: 2 * time.Second}, 0)
	paused, failing := r.newJob("worker"), r.newJob("report", time.Second)
	failing.retryAfter = 20 * time.Second
	failing.runAsCron(r.Leader())
	paused.runAsSingleton(r.Leader())
	paused.confirm(pause)
	time.Sleep(2 * time.Second)
	r.LeaveInTurn(r.Running()...)

	for _, m := range r.Members {
		m.Start()
	}
	r.awaitStore("a step of the restore", func(c raftfsm.Command, by *world.Member) bool {
		return after(c) && r.victim.CompareAndSwap(nil, by)
	})
	time.Sleep(delay)
	began := time.Now()
	r.LeaveInTurn(r.victim.Load())
	r.WantBetween("Leave", time.Since(began), 0, 3*time.Second)

	failing.runAsCron(r.unharmed()...)
	paused.runAsSingleton(r.unharmed()...)
	time.Sleep(failing.retryAfter)
	if paused.runs() != 1 || failing.runs() != 2 {
		r.Errorf("a saved job is lost: got %d runs of the paused job and %d of the failed tick, want 1 and 2", paused.runs(), failing.runs())
	}
}
