package bootstrap

import (
	"sync/atomic"

	"github.com/godistlock/distlock/internal/bootstrap/witnessio"
	"github.com/godistlock/distlock/internal/gossip"
)

// maxForeign limits how many members of other clusters we contact at a time.
const maxForeign = 8

// Prober identifies other processes and determines whether missing voters are gone for good.
type Prober struct {
	env
	identity  *Identity
	raft      *LocalRaft
	ended     *EndedClusters
	goodbyes  *IDSet
	heldLocks *HeldLocks
	voters    *Voters
	witness   *witnessio.Witness

	// Diagnostics from the last quorum-loss probe. They never affect a decision.
	candidates atomic.Pointer[[]gossip.Member] // unresponsive processes that may have become voters
	unproven   atomic.Pointer[[]gossip.Member] // members that the operator must name in Reform
	newerLog   atomic.Pointer[LogState]        // set if a voter has a newer Raft configuration
	mapped     IDSet                           // servers that seem to have restarted behind a NAT
}

// foreignMembers returns up to maxForeign processes that gossip has seen in another formed cluster.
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

// syncLimiter starts gossip state syncs with other addresses, at most maxForeign at a time.
type syncLimiter chan struct{} // a semaphore

func newSyncLimiter() syncLimiter { return make(syncLimiter, maxForeign) }

// begin starts a sync with addr in the background. It does nothing if too many are running, since
// callers retry anyway.
func (in syncLimiter) begin(e *env, addr string) {
	select {
	case in <- struct{}{}:
		e.host.Go(func() { // exits when the sync times out
			_ = e.peers.Gossip.SyncWith(e.ctx, addr)
			<-in
		})
	default:
	}
}
