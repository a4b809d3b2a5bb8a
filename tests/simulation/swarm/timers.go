package swarm

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// timerSlack covers the handovers during a timer, and the commit of its end.
const timerSlack = 2 * time.Second

// startTimer takes a detached lock, and checks in the background that it ends in time. A crash may
// restart so short a timer, but a graceful change of the leader must not. Checker.reserve
// checks that no timer ends early.
func (s *Swarm) startTimer() {
	lasts := 2*time.Second + world.RandomDuration(s.World.Rand, 8*time.Second)
	lock, err := s.Replicas[0].Cluster().Lock(s.World.Until(world.ServedWithin), timerKey, distlock.Detached(lasts), distlock.Wait(world.ServedWithin))
	if err != nil {
		s.World.Fatalf("the timer: %v", err)
	}
	began := time.Now()
	deadline := func() time.Time { return Latest(began, s.ledger.calmSince().Add(anElection)).Add(lasts + timerSlack) }
	s.workers.Go(func() {
		for time.Now().Before(deadline()) {
			if !world.SleepWithin(s.Ctx, time.Until(deadline())) {
				return
			}
		}
		if s.isStillHeld(lock) {
			s.World.Errorf("a timer ends late: Detached(%s) is held after %s", lasts, time.Since(began))
		}
	})
}

// isStillHeld reports whether some process can confirm the grant of lock.
func (s *Swarm) isStillHeld(lock *distlock.Lock) bool {
	return slices.ContainsFunc(s.AllHosts(), func(h *Host) bool {
		ctx, cancel := context.WithTimeout(s.Ctx, time.Second)
		defer cancel()
		c := h.Cluster()
		return c != nil && c.CheckFence(ctx, lock.Key(), lock.Fence()) == nil
	})
}

// The log counts a timer from its proposal, and the caller from its commit. The difference matters
// if that commit is slow, and the next leader comes fast.
var onTimers = swarmFocus{
	name:  "timers",
	fleet: func(p *Plan, _ *rand.Rand) { p.useSturdyFleet() },
	steps: func(p *Plan, rng *rand.Rand) {
		p.addStep(rng, stepKind{name: "hand a timer over after a slow commit", do: (*Swarm).handTimerOver})
	},
}

// handTimerOver checks both ends of the time that Detached or Cluster.Extend has set. The leader
// makes the call, so that it returns at the moment of the commit.
func (s *Swarm) handTimerOver(step swarmStep) {
	const slowFor = 2 * time.Second
	lasts, handOverAfter := 5*time.Second, slowFor
	leaders, followers := Split(s.beginEvent(step), Leads)
	leader, key := leaders[0], s.work.FreshKey()
	delay := 50*time.Millisecond + world.RandomDuration(step.rng, 100*time.Millisecond)
	s.disturbLinks(slowFor, func(_, _ *world.Replica, state *linkState) { state.delay += delay })
	request := LockRequest{Keys: Only(key), wait: world.ServedWithin, detached: world.OneOf(step.rng, lasts, lasts, lasts/2, time.Hour)}
	if world.OneIn(step.rng, 3) {
		// The leader also saves each timer after every eighth of its length, so a handover can lose
		// more than timerSlack only from a long one.
		lasts, handOverAfter = 32*time.Second, timerSlack+time.Second
		request.detached = lasts
	}
	lock := s.mustLock(leader, request)
	if request.detached != lasts {
		s.World.Succeeds(leader.Cluster().Extend(s.World.Until(world.ServedWithin), lock.Handle(), lasts))
	}
	ends := time.Now().Add(lasts)
	s.Wait(handOverAfter)
	s.RestartInPlace(leader, true, 0)
	next := s.mustLock(followers[0], lastingRequest(key))
	switch late := time.Since(ends); {
	case late < 0:
		s.World.Errorf("a reserved key was granted %s early, by the next leader", -late)
	case late > timerSlack:
		s.World.Errorf("a timer ends late: by %s, after a handover", late)
	}
	s.World.Unlock(next)
}
