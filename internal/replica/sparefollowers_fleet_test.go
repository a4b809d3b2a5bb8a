package replica_test

import (
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godistlock/distlock/internal/harness/nodetest"
	"github.com/godistlock/distlock/internal/leader"
	"github.com/godistlock/distlock/internal/sim/simnet"
	"github.com/godistlock/distlock/internal/sim/virtualtime"
	"github.com/godistlock/distlock/internal/wire"
)

// unevenFleet has one follower that answers a little later than the other.
type unevenFleet struct {
	network    *simnet.Net
	term       *leader.Term
	fast, slow string // the followers' IP addresses
}

func startUnevenFleet(t *testing.T) unevenFleet {
	t.Helper()
	ipOf := func(n *nodetest.Node) string { return netip.MustParseAddrPort(n.Config.Addr).Addr().String() }
	network := simnet.New(1)
	fleet := startVirtualFleet(t, network)
	lead, term := fleet.Leader(t)
	time.Sleep(5 * time.Second) // the first start has ended
	followers := fleet.Others(lead)
	f := unevenFleet{network, term, ipOf(followers[0]), ipOf(followers[1])}
	network.SetDelays(simnet.DefaultDelay, 0)
	network.SetDelay(f.slow, ipOf(lead), simnet.DefaultDelay*3/2, 0)
	return f
}

// commit commits n entries one after the other, and returns the longest time that one has taken.
func (f unevenFleet) commit(t *testing.T, n int) (longest time.Duration) {
	t.Helper()
	for range n {
		began := time.Now()
		if err := f.term.Barrier(t.Context()); err != nil {
			t.Fatal(err)
		}
		longest = max(longest, time.Since(began))
	}
	return longest
}

func TestVirtualASpareFollowerGetsFewRequests(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		const entries = 200
		f := startUnevenFleet(t)
		var requests atomic.Int64
		f.network.Tap(func(x simnet.Write) (int, simnet.Action) {
			if x.Kind == wire.KindRaft && x.To == f.slow {
				requests.Add(1)
			}
			return len(x.Data), simnet.Deliver
		})
		if longest := f.commit(t, entries); longest > time.Millisecond {
			t.Errorf("a commit took %s", longest)
		}
		if n := requests.Load(); n == 0 || n > entries/5 {
			t.Errorf("the slower follower got %d requests for %d entries", n, entries)
		}
	})
}

func TestVirtualASpareFollowerTakesOverSoon(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := startUnevenFleet(t)
		f.commit(t, 20)
		f.network.Isolate(f.fast)
		if took := f.commit(t, 1); took > 6*time.Millisecond {
			t.Errorf("the first commit without the faster follower took %s", took)
		}
		if longest := f.commit(t, 100); longest > time.Millisecond {
			t.Errorf("a later commit took %s", longest)
		}
		f.network.HealAll()
	})
}
