//go:build long || slowbuild

package swarm

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/godistlock/distlock/tests/simulation/world"
)

// This file implements a careful orchestrator's rolling update. It shuts each process down
// gracefully, and only continues once the replacement is ready. Unlike with Swarm.update, no other
// step starts while it runs.

// Renewal is the replacement of one process.
type Renewal struct {
	old  *world.Replica
	Next *world.Replica // the same as old on fixed machines
}

// WaitFor is like [Swarm.Wait], but returns as soon as holds is true. It reports whether that
// happened within limit.
func (s *Swarm) WaitFor(limit time.Duration, holds func() bool) bool {
	for began := time.Now(); time.Since(began) < limit; {
		s.Wait(swarmPollEvery)
		if holds() {
			return true
		}
	}
	return false
}

// isInService reports whether r is ready and isn't being restarted.
func isInService(r *world.Replica) bool { return len(r.Busy) == 0 && r.IsReady() }

// AwaitReady waits for the given replicas to become ready, and fails the test if they don't.
func (s *Swarm) AwaitReady(some ...*world.Replica) {
	var waiting []*world.Replica
	if !s.WaitFor(world.ServedWithin, func() bool {
		_, waiting = Split(some, isInService)
		return len(waiting) == 0
	}) {
		s.Explain(waiting)
		s.World.Fatalf("not ready within %s: %s", world.ServedWithin, world.Names(waiting))
	}
}

// BeginRenewal starts r's successor with the current settings. In a Deployment, r keeps running.
func (s *Swarm) BeginRenewal(rng *rand.Rand, r *world.Replica) Renewal {
	s.Record("a careful update to %+v reaches %s", s.Settings, r.Name)
	down := world.RandomDuration(rng, 300*time.Millisecond)
	if s.Platform != world.Deployment {
		return Renewal{r, s.renew(rng, r, true, down)}
	}
	next := s.create(rng, "", "", s.Host(r).noVote)
	s.configuration(next)(&next.Config)
	s.Start(next, down)
	s.Replicas = append(s.Replicas, next)
	return Renewal{r, next}
}

// finishRenewal waits until the successor is ready, and the old process has stopped.
func (s *Swarm) finishRenewal(n Renewal) {
	s.AwaitReady(n.Next)
	if s.Platform == world.Deployment {
		s.retire(n.old)
	}
}

// undoRenewal replaces a successor that never became ready. The caller must already have restored
// the correct settings.
func (s *Swarm) undoRenewal(rng *rand.Rand, n Renewal) {
	if s.Platform == world.Deployment {
		s.retire(n.Next)
		return
	}
	s.finishRenewal(s.BeginRenewal(rng, n.Next))
}

// retire shuts r down gracefully and permanently, and waits for it to exit.
func (s *Swarm) retire(r *world.Replica) {
	s.Record("%s leaves for good", r.Name)
	s.Replicas, s.Shrunk = world.Without(s.Replicas, r), true
	s.StopForGood(r, true, func() {})
	if !s.WaitFor(2*world.StopTimeout, s.Host(r).Gone.Load) {
		s.World.Fatalf("%s does not stop", r.Name)
	}
}

// rollOut replaces the given replicas one at a time, calling between before each, and returns their
// successors.
func (s *Swarm) rollOut(rng *rand.Rand, some []*world.Replica, between func()) (successors []*world.Replica) {
	for _, r := range slices.Clone(some) {
		between()
		n := s.BeginRenewal(rng, r)
		s.finishRenewal(n)
		successors = append(successors, n.Next)
	}
	return successors
}

// change modifies the settings of processes that start from now on.
func (s *Swarm) change(change func(*Settings)) {
	next := s.Settings
	change(&next)
	s.use(next)
}
