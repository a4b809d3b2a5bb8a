//go:build long || slowbuild

package jobcuts_test

import (
	"bytes"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// The leader reclaims the entry of a writer that is briefly disconnected. The writer keeps its
// session, so its command must succeed, and take effect once.
func TestCommandSurvivesAResetConnection(t *testing.T) {
	for name, play := range map[string]func(r *run, writer, other *world.Member){
		"pause": func(r *run, writer, other *world.Member) {
			j := r.newJob("worker")
			j.runAsSingleton(other)
			r.Succeeds(<-j.beginAndReset(writer, pause))
			time.Sleep(time.Second)
			j.wantPaused(true)
		},
		"trigger": func(r *run, writer, other *world.Member) {
			j := r.newJob("report")
			j.runAsCron(other)
			r.Succeeds(<-j.beginAndReset(writer, trigger))
			time.Sleep(time.Second)
			j.wantRuns(1)
		},
		"trigger-that-has-been-handled": func(r *run, writer, other *world.Member) {
			j := r.newJob("report")
			j.runAsCron(other)
			result := j.beginAndReset(writer, trigger)
			time.Sleep(50 * time.Millisecond)
			r.Succeeds(<-j.begin(other, resume)) // makes the job read its record
			r.Succeeds(<-result)
			time.Sleep(time.Second)
			j.wantRuns(1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			world.Run(t, 1, func(w *world.World) {
				r := newRun(w, fault{sessionTTL: 10 * time.Second}, 0)
				followers := r.LeaderFirst()[1:]
				play(r, followers[0], followers[1])
			})
		})
	}
}

// beginAndReset starts a command, and resets m's connection as soon as it has delivered the
// command's request. Reconnecting takes longer than the leader waits.
func (j *job) beginAndReset(m *world.Member, do command) <-chan error {
	r, wasReset := j.run, new(atomic.Bool)
	r.Net.SetDialTime(m.IP, 500*time.Millisecond)
	r.Net.Tap(func(w simnet.Write) (int, simnet.Action) {
		if w.From == m.IP && w.Dialer && bytes.Contains(w.Data, []byte(controlKey)) && wasReset.CompareAndSwap(false, true) {
			return len(w.Data), simnet.Reset
		}
		return 0, simnet.Deliver
	})
	r.T.Cleanup(func() {
		if !wasReset.Load() {
			r.T.Error("the command's request was never seen")
		}
	})
	return j.begin(m, do)
}
