package simulation_test

import (
	"context"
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
	lock, err := s.replicas[0].cluster().Lock(s.w.until(servedWithin), timerKey, distlock.Detached(lasts))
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
