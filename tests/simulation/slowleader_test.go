package simulation_test

import (
	"testing"
	"time"
)

// quotaDelay is the mean wait of a process that a CPU limit stops for 90 ms of each 100 ms. Its
// heartbeats still arrive in time.
const quotaDelay = 40 * time.Millisecond

func (w *world) wantElections(before, want int) {
	w.t.Helper()
	if got := w.elections() - before; got != want {
		w.errorf("%d elections, want %d", got, want)
	}
}

func TestVirtualASlowLeaderHandsOver(t *testing.T) {
	virtual(t, 2, func(w *world) {
		held, slow, before := w.startHolders(), w.leader(), w.elections()
		fast, other := w.others(slow)[0], w.others(slow)[1]
		sleepUpTo(w.rng, 5*time.Second)
		slow.overload(quotaDelay)
		other.overload(time.Duration(w.seed%2) * quotaDelay)
		w.within(30*time.Second, "another voter leads", func() bool { return w.elections() > before })
		time.Sleep(10 * time.Second)
		if w.leader().lag.Load() > 0 {
			w.errorf("a slow voter leads")
		}
		w.unlock(fast.lock("k"))
		w.wantElections(before, 1)
		w.stillHeld(held)
	})
}

func TestVirtualALeaderStaysUnlessItStaysSlowerThanOthers(t *testing.T) {
	virtual(t, 1, func(w *world) {
		held, leader, before := w.startHolders(), w.leader(), w.elections()
		slowFor := func(d time.Duration, members ...*member) {
			for _, m := range members {
				m.overload(quotaDelay)
			}
			time.Sleep(d)
			for _, m := range members {
				m.overload(0)
			}
			time.Sleep(25 * time.Second)
		}
		slowFor(30*time.Second, w.members...)
		slowFor(8*time.Second, leader)
		w.wantElections(before, 0)
		w.stillHeld(held)
	})
}

// The work of a leader exhausts the CPU limit of any process, so each follower looks faster.
func TestVirtualTheLeadershipRestsIfLeadingMakesSlow(t *testing.T) {
	virtual(t, 1, func(w *world) {
		held, before := w.startHolders(), w.elections()
		for range 120 {
			leader := w.leader()
			leader.overload(quotaDelay)
			time.Sleep(time.Second)
			leader.overload(0)
		}
		w.wantElections(before, 2) // each voter has tried once
		w.stillHeld(held)
	})
}
