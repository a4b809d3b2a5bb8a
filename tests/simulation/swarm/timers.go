//go:build long || slowbuild

package swarm

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/internal/wire"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// timerSlack allows for leadership transfers while a timer runs, and for committing its expiry.
const timerSlack = 2 * time.Second

// startTimer acquires a detached lock, and checks in the background that it expires on time. A
// crash may restart a timer this short, but a graceful leader change must not. Early expiry is
// checked by Checker.reserve.
func (s *Swarm) startTimer() {
	lasts := 2*time.Second + world.RandomDuration(s.World.Rand, 8*time.Second)
	s.noteExpiry(lasts)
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

// isStillHeld reports whether CheckFence succeeds for lock on any process.
func (s *Swarm) isStillHeld(lock *distlock.Lock) bool {
	return slices.ContainsFunc(s.AllHosts(), func(h *Host) bool {
		ctx, cancel := context.WithTimeout(s.Ctx, time.Second)
		defer cancel()
		c := h.Cluster()
		return c != nil && c.CheckFence(ctx, lock.Key(), lock.Fence()) == nil
	})
}

// The log measures a timer from when it was proposed, but the caller measures it from when it was
// committed. The difference matters when that commit is slow and a new leader takes over quickly.
var onTimers = swarmFocus{
	name:  "timers",
	fleet: func(p *Plan, _ *rand.Rand) { p.useSturdyFleet() },
	steps: func(p *Plan, rng *rand.Rand) {
		p.addStep(rng, stepKind{name: "hand a timer over after a slow commit", do: (*Swarm).handTimerOver})
	},
}

// handTimerOver checks that a timer set by Detached or Cluster.Extend expires neither early nor
// late across a leadership transfer. The call is made on the leader, so that it returns at the
// moment of the commit. A long lock would wait for the witness after that, and so would the first
// short one.
func (s *Swarm) handTimerOver(step swarmStep) {
	const slowFor = 2 * time.Second
	lasts, handOverAfter := 5*time.Second, slowFor
	leaders, followers := Split(s.beginEvent(step), Leads)
	leader, key := leaders[0], s.work.FreshKey()
	delay := 50*time.Millisecond + world.RandomDuration(step.rng, 100*time.Millisecond)
	request := LockRequest{Keys: Only(key), wait: world.ServedWithin, detached: world.OneOf(step.rng, lasts, lasts, lasts/2, time.Hour)}
	if world.OneIn(step.rng, 3) {
		// The leader also checkpoints each timer at every eighth of its duration, so only a long timer
		// can lose more than timerSlack of progress in a transfer.
		lasts, handOverAfter = wire.ShortLimit, timerSlack+time.Second
		request.detached = lasts
	}
	s.World.Unlock(s.mustLock(leader, LockRequest{Keys: Only(s.work.FreshKey()), wait: world.ServedWithin, detached: lasts}))
	s.disturbLinks(slowFor, func(_, _ *world.Replica, state *linkState) { state.delay += delay })
	lock := s.mustLock(leader, request)
	if request.detached != lasts {
		s.noteExpiry(lasts)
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
