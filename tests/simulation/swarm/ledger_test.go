package swarm

import (
	"context"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/tests/simulation/world"
)

// A cluster can lose its voters between two samples, so this test doesn't start the sampler.
func TestVirtualLedgerCountsTheVotersOfAnUnsampledCluster(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		p := Plan{Size: 3, Latency: simnet.DefaultDelay, startsWithin: time.Second, Calls: callsNamed("Lock")}
		p.UseSetup(world.StatefulSet, ByName, Settings{Durable: true})
		ctx, cancel := context.WithCancel(context.Background())
		s := New(ctx, w, p)
		defer s.End(cancel)
		s.startAll()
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
