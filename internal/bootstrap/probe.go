package bootstrap

import (
	"sync/atomic"

	"github.com/godistlock/distlock/internal/bootstrap/witnessio"
	"github.com/godistlock/distlock/internal/gossip"
)

// maxForeign bounds the members of other clusters that are asked at a time.
const maxForeign = 8

// Prober asks other processes who they are, and finds out whether missing voters are gone for good.
type Prober struct {
	env
	identity  *Identity
	raft      *LocalRaft
	ended     *EndedClusters
	goodbyes  *IDSet
	heldLocks *HeldLocks
	voters    *Voters
	witness   *witnessio.Witness

	// The last survey leaves these for the operator. No decision reads them.
	candidates atomic.Pointer[[]gossip.Member] // see SilentCandidates
	unproven   atomic.Pointer[[]gossip.Member] // see NeededByReform
	newerLog   atomic.Pointer[LogState]        // see NewestVoters
	mapped     IDSet                           // see IsMapped
}

// foreignMembers returns some processes that gossip has seen in another open cluster.
func (pr *Prober) foreignMembers() []gossip.Member {
	own := pr.identity.ClusterID()
	all := pr.peers.Gossip.ForeignMembers()
	for _, m := range pr.peers.Gossip.Members() {
		inOtherCluster := gossip.IsLive(m) && m.Open && m.Cluster != own
		if inOtherCluster && !pr.ended.HasEnded(m.Cluster) {
			all = append(all, m)
		}
	}
	return all[:min(len(all), maxForeign)]
}

// introductions makes gossip exchange its members with other addresses, at most maxForeign at once.
type introductions chan struct{} // has an element for each exchange that runs

func newIntroductions() introductions { return make(introductions, maxForeign) }

// begin starts an exchange with addr, unless too many run. The caller tries again later anyway.
func (in introductions) begin(e *env, addr string) {
	select {
	case in <- struct{}{}:
		e.host.Go(func() { // ends with the timeout of the exchange
			_ = e.peers.Gossip.SyncWith(addr)
			<-in
		})
	default:
	}
}
