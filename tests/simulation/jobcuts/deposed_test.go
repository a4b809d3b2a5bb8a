//go:build long || slowbuild

package jobcuts_test

import (
	"bytes"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/raftfsm"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// A new cluster's first leader is partitioned just before it ends the grace period, so its
// successor restores the jobs again. Whatever then happens to the deposed leader, it must not bring
// back state that others have acted on.
func TestDeposedLeaderRestoresNothingTwice(t *testing.T) {
	for name, c := range map[string]struct {
		leaders int // the last one ends the grace period
		play    func(*deposal)
	}{
		"lost-session": {2, func(d *deposal) {
			d.returnWithNewSession()
			d.delayRestore(0)
		}},
		"reclaimed-grants": {2, func(d *deposal) {
			d.returnTooLateForGrants()
			d.delayRestore(1)
		}},
		"second-leader-change": {3, func(d *deposal) {
			d.returnWithNewSession()
			d.deposeNextLeader()
			d.returnWithNewSession()
			d.delayRestore(0)
		}},
		"leave": {2, func(d *deposal) {
			d.returnWithNewSession()
			time.Sleep(100 * time.Millisecond)
			began := time.Now()
			d.LeaveInTurn(d.victim.Load())
			// Waiting for the grace period to end would take longer.
			d.WantBetween("Leave", time.Since(began), 0, 1500*time.Millisecond)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			world.Run(t, 1, func(w *world.World) {
				d := newDeposal(w, c.leaders)
				c.play(d)
				d.wantOneRestore()
			})
		})
	}
}

// deposal is a cluster that restarts with a paused singleton, and a cron job with a pending
// retry. The run's victim is the leader that was deposed last.
type deposal struct {
	*run
	paused, failing *job
}

// newDeposal returns as soon as the first leader is partitioned. The retry is due just after the
// given number of leaders have each waited out a grace period. An earlier one would be dropped, as
// after a takeover.
func newDeposal(w *world.World, leaders int) *deposal {
	const (
		retryAfter = 40 * time.Second
		perLeader  = 11 * time.Second // an election and a grace period
	)
	r := newRun(w, fault{sessionTTL: 10 * time.Second}, 0)
	d := &deposal{run: r, paused: r.newJob("worker"), failing: r.newJob("report", time.Second)}
	d.failing.retryAfter = retryAfter
	d.failing.runAsCron(r.Leader())
	d.paused.runAsSingleton(r.Leader())
	d.paused.confirm(pause)
	time.Sleep(2 * time.Second)
	r.LeaveInTurn(r.Running()...)
	time.Sleep(time.Until(d.failing.ticks[0].Add(retryAfter - time.Duration(leaders)*perLeader)))
	for _, m := range r.Members {
		m.Start()
	}
	d.deposeNextLeader()
	return d
}

// awaitStore blocks until a member stores a command for which match returns true.
func (r *run) awaitStore(what string, match func(raftfsm.Command, *world.Member) bool) {
	r.T.Helper()
	var isFound atomic.Bool
	found := make(chan struct{})
	onStore := func(c raftfsm.Command, by *world.Member) {
		if !isFound.Load() && match(c, by) && isFound.CompareAndSwap(false, true) {
			close(found)
		}
	}
	r.onStore.Store(&onStore)
	defer r.onStore.Store(nil)
	select {
	case <-found:
	case <-time.After(2 * time.Minute):
		r.Fatalf("no member has stored %s", what)
	}
}

// deposeNextLeader partitions the next leader that proposes to end the grace period, before any
// follower has that entry.
func (d *deposal) deposeNextLeader() {
	d.awaitStore("the end of the grace period", func(c raftfsm.Command, by *world.Member) bool {
		_, isEnd := c.(raftfsm.EndGracePeriod)
		if isEnd {
			d.Net.Isolate(by.IP)
			d.victim.Store(by)
		}
		return isEnd
	})
}

// returnWithNewSession heals the partition once the deposed leader has given up its session, and
// waits until it has the next one.
func (d *deposal) returnWithNewSession() {
	time.Sleep(8500 * time.Millisecond)
	d.Net.HealAll()
	d.awaitStore("a new session of the deposed leader", func(c raftfsm.Command, _ *world.Member) bool {
		if _, isEnd := c.(raftfsm.EndGracePeriod); isEnd {
			d.Errorf("the grace period has ended before the deposed leader returned")
		}
		created, isCreation := c.(raftfsm.Create)
		return isCreation && created.Name == d.victim.Load().Config.Name
	})
}

// returnTooLateForGrants lets the deposed leader keep its session, but disconnects it while the
// grace period ends. It returns once the successor reclaims the grants.
func (d *deposal) returnTooLateForGrants() {
	deposed := d.victim.Load()
	time.Sleep(3 * time.Second)
	d.Net.HealAll()
	time.Sleep(3 * time.Second)
	time.Sleep(time.Until(d.unharmed()[0].Node().Grace.Status().End) - 1500*time.Millisecond)
	d.Net.SetDialTime(deposed.IP, 2500*time.Millisecond)
	var wasReset atomic.Bool
	d.Net.Tap(func(w simnet.Write) (int, simnet.Action) {
		if w.From == deposed.IP && w.Dialer && w.Kind == wire.KindCall && wasReset.CompareAndSwap(false, true) {
			return 0, simnet.Reset
		}
		return 0, simnet.Deliver
	})
	d.awaitStore("a reclaim", func(c raftfsm.Command, _ *world.Member) bool {
		ops, _ := c.(raftfsm.Ops)
		return len(ops.Ops) > 0 && ops.Ops[0].Kind == wire.OpForget
	})
	d.Net.SetDialTime(deposed.IP, 0)
}

// delayRestore partitions the deposed leader again if it repeats its restore. Those writes then
// arrive after the others have acted on the successor's copy.
//
// A leader that has kept its session first resends its original requests, and only then learns what
// became of them. resends is the number of such messages, which must get through.
func (d *deposal) delayRestore(resends int32) {
	deposed := d.victim.Load()
	var messages atomic.Int32
	d.Net.Tap(func(w simnet.Write) (int, simnet.Action) {
		isRestore := bytes.Contains(w.Data, []byte(`"written"`)) // only restored entries have this field
		if w.From != deposed.IP || !w.Dialer || w.Kind != wire.KindCall || !isRestore || messages.Add(1) != resends+1 {
			return 0, simnet.Deliver
		}
		d.Net.Isolate(deposed.IP)
		time.AfterFunc(5*time.Second, d.Net.HealAll)
		return 0, simnet.Reset
	})
	d.T.Cleanup(func() {
		if messages.Load() == 0 {
			d.T.Error("the deposed leader sent no restored entry after its return")
		}
	})
}

// wantOneRestore lifts the pause as soon as the cluster grants locks, and lets the retry run.
// Neither may come back.
func (d *deposal) wantOneRestore() {
	other := d.unharmed()[0]
	stopCron := d.failing.runAsCron(other)
	d.Unlock(other.Lock("restored"))
	time.Sleep(100 * time.Millisecond)
	d.paused.wantPaused(true)
	d.paused.confirm(resume)
	time.Sleep(2 * settle)

	// Start both jobs anew, as the next deployment would, so that they read their records.
	stopCron()
	d.failing.runAsCron(other)
	d.paused.runAsSingleton(other)
	time.Sleep(time.Second)
	d.paused.wantPaused(false)
	if got := d.failing.runs(); got != 2 {
		d.Errorf("a tick ran twice, or its retry is lost: got %d runs, want the tick and one retry", got)
	}
}
