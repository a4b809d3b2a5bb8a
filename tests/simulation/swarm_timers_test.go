package simulation_test

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/godistlock/distlock"
)

// timerSlack covers the handovers during a timer, and the commit of its end.
const timerSlack = 2 * time.Second

// startTimer takes a detached lock, and checks in the background that it ends in time. A crash may
// restart so short a timer, but a graceful change of the leader must not. swarmChecker.reserve
// checks that no timer ends early.
func (s *swarm) startTimer() {
	lasts := 2*time.Second + randomDuration(s.w.rng, 8*time.Second)
	lock, err := s.replicas[0].cluster().Lock(s.w.until(servedWithin), timerKey, distlock.Detached(lasts), distlock.Wait(servedWithin))
	if err != nil {
		s.w.fatalf("the timer: %v", err)
	}
	began := time.Now()
	deadline := func() time.Time { return latest(began, s.ledger.calmSince().Add(anElection)).Add(lasts + timerSlack) }
	s.workers.Go(func() {
		for time.Now().Before(deadline()) {
			if !sleepWithin(s.ctx, time.Until(deadline())) {
				return
			}
		}
		if s.isStillHeld(lock) {
			s.w.errorf("a timer ends late: Detached(%s) is held after %s", lasts, time.Since(began))
		}
	})
}

// isStillHeld reports whether some process can confirm the grant of lock.
func (s *swarm) isStillHeld(lock *distlock.Lock) bool {
	return slices.ContainsFunc(s.allHosts(), func(h *swarmHost) bool {
		ctx, cancel := context.WithTimeout(s.ctx, time.Second)
		defer cancel()
		c := h.cluster()
		return c != nil && c.CheckFence(ctx, lock.Key(), lock.Fence()) == nil
	})
}

// The log counts a timer from its proposal, and the caller from its commit. The difference matters
// if that commit is slow, and the next leader comes fast.
var onTimers = swarmFocus{
	name:  "timers",
	fleet: func(p *swarmPlan, _ *rand.Rand) { p.useSturdyFleet() },
	steps: func(p *swarmPlan, rng *rand.Rand) {
		p.addStep(rng, stepKind{name: "hand a timer over after a slow commit", do: (*swarm).handTimerOver})
	},
}

// handTimerOver checks both ends of the time that Detached or Cluster.Extend has set. The leader
// makes the call, so that it returns at the moment of the commit.
func (s *swarm) handTimerOver(step swarmStep) {
	const slowFor, lasts = 2 * time.Second, 5 * time.Second
	leaders, followers := split(s.beginEvent(step), leads)
	leader, key := leaders[0], s.work.freshKey()
	delay := 50*time.Millisecond + randomDuration(step.rng, 100*time.Millisecond)
	s.disturbLinks(slowFor, func(_, _ *replica, state *linkState) { state.delay += delay })
	request := lockRequest{keys: only(key), wait: servedWithin, detached: oneOf(step.rng, lasts, lasts, lasts/2, time.Hour)}
	lock := s.mustLock(leader, request)
	if request.detached != lasts {
		s.w.succeeds(leader.cluster().Extend(s.w.until(servedWithin), lock.Handle(), lasts))
	}
	ends := time.Now().Add(lasts)
	s.wait(slowFor)
	s.restartInPlace(leader, true, 0)
	next := s.mustLock(followers[0], lastingRequest(key))
	switch late := time.Since(ends); {
	case late < 0:
		s.w.errorf("a reserved key was granted %s early, by the next leader", -late)
	case late > timerSlack:
		s.w.errorf("a timer ends late: by %s, after a handover", late)
	}
	s.w.unlock(next)
}
