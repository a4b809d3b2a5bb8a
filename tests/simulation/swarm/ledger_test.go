//go:build long || slowbuild

package swarm

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// runUnsampled starts three durable processes and calls test. It doesn't start the ledger's
// sampler, because a cluster can form and lose its voters between two samples.
func runUnsampled(t *testing.T, test func(*world.World, *Swarm)) {
	t.Helper()
	world.Run(t, 1, func(w *world.World) {
		p := Plan{Size: 3, Latency: simnet.DefaultDelay, startsWithin: time.Second, Calls: callsNamed("Lock")}
		p.UseSetup(world.StatefulSet, ByName, Settings{Durable: true})
		ctx, cancel := context.WithCancel(context.Background())
		s := New(ctx, w, p)
		defer s.End(cancel)
		s.startAll()
		test(w, s)
	})
}

func TestVirtualLedgerCountsTheVotersOfAnUnsampledCluster(t *testing.T) {
	runUnsampled(t, func(w *world.World, s *Swarm) {
		s.AwaitReady(s.Replicas...)

		for i, wantLost := range []bool{false, true} {
			r := s.Replicas[0]
			s.Replicas = world.Without(s.Replicas, r)
			s.StopForGood(r, false, func() {})
			s.Settle()
			if lost := s.ledger.hasLostMajority(true); lost != wantLost {
				w.Errorf("after losing %d of 3 voters: hasLostMajority = %t, want %t", i+1, lost, wantLost)
			}
		}
	})
}

func TestVirtualLedgerSeesALeaderThatIsStillInJoin(t *testing.T) {
	runUnsampled(t, func(w *world.World, s *Swarm) {
		hasTerm := func(r *world.Replica) bool {
			n := r.RunningNode()
			return n != nil && n.Term() != nil
		}
		for began := time.Now(); !slices.ContainsFunc(s.Replicas, hasTerm); time.Sleep(simnet.DefaultDelay) {
			if time.Since(began) > world.ServedWithin {
				w.Fatalf("no leader within %s", world.ServedWithin)
			}
		}
		if joined := len(w.Running()); joined > 0 {
			w.Fatalf("%d processes have already returned from Join", joined)
		}

		s.ledger.observeAllRoles()
		if s.ledger.hasLostMajority(true) {
			w.Errorf("hasLostMajority = true while every process is running")
		}

		for _, r := range slices.Clone(s.Replicas) {
			s.Replicas = world.Without(s.Replicas, r)
			s.StopForGood(r, false, func() {})
		}
		s.Settle()
		if !s.ledger.hasLostMajority(true) {
			w.Errorf("hasLostMajority = false after losing every process")
		}
	})
}
