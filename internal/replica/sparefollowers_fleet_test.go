package replica_test

import (
	"cmp"
	"net/netip"
	"slices"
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

// startUnevenFleet slows the follower that has this place in the order of the IDs.
func startUnevenFleet(t *testing.T, slow int) unevenFleet {
	t.Helper()
	ipOf := func(n *nodetest.Node) string { return netip.MustParseAddrPort(n.Config.Addr).Addr().String() }
	network := simnet.New(1)
	fleet := startVirtualFleet(t, network)
	lead, term := fleet.Leader(t)
	time.Sleep(5 * time.Second) // the first start has ended
	followers := fleet.Others(lead)
	slices.SortFunc(followers, func(a, b *nodetest.Node) int {
		return cmp.Compare(a.Identity.ServerID().String(), b.Identity.ServerID().String())
	})
	f := unevenFleet{network, term, ipOf(followers[1-slow]), ipOf(followers[slow])}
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

// requestsToSlow commits n entries, and counts the requests that the slower follower gets.
func (f unevenFleet) requestsToSlow(t *testing.T, n int) int {
	t.Helper()
	var requests atomic.Int64
	f.network.Tap(func(x simnet.Write) (int, simnet.Action) {
		if x.Kind == wire.KindRaft && x.To == f.slow {
			requests.Add(1)
		}
		return len(x.Data), simnet.Deliver
	})
	if longest := f.commit(t, n); longest > time.Millisecond {
		t.Errorf("a commit took %s", longest)
	}
	return int(requests.Load())
}

func TestVirtualASpareFollowerGetsFewRequests(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		if n := startUnevenFleet(t, 1).requestsToSlow(t, 200); n == 0 || n > 40 {
			t.Errorf("%d requests for 200 entries", n)
		}
	})
}

func TestVirtualTheLikelySuccessorIsNoSpareFollower(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		if n := startUnevenFleet(t, 0).requestsToSlow(t, 200); n < 150 {
			t.Errorf("%d requests for 200 entries", n)
		}
	})
}

func TestVirtualASpareFollowerTakesOverSoon(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := startUnevenFleet(t, 1)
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

func TestVirtualAFollowerCatchesUpWithoutARest(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := startUnevenFleet(t, 1)
		f.network.Isolate(f.slow)
		f.commit(t, 800)
		f.network.HealAll()
		f.network.Isolate(f.fast)
		if took := f.commit(t, 1); took > 15*time.Millisecond {
			t.Errorf("the commit took %s", took)
		}
		f.network.HealAll()
	})
}
