package bootstrap

import (
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/bootstrap/rules"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/wire"
)

// This file gathers what the list of a new process leads to. rules/newcomer.go decides.

// withoutDoubted returns members except those of the open clusters that this process may not join
// yet. It reports whether there are any.
func (dr *Driver) withoutDoubted(members []gossip.Member, roll rules.Roll) (_ []gossip.Member, doubts bool) {
	isNewcomer := dr.machine.Cluster().IsZero() && !dr.peers.EverConnected() && !dr.cfg.Alone
	isOpen := func(m gossip.Member) bool { return m.Open && gossip.IsLive(m) }
	if !isNewcomer || !slices.ContainsFunc(members, isOpen) {
		return members, false
	}
	n := dr.gatherNewcomer(roll)
	doubted := make(map[wire.UUID]bool)
	for _, m := range members {
		if isOpen(m) && !n.MayJoin(m.Cluster) {
			doubted[m.Cluster] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(members), func(m gossip.Member) bool { return doubted[m.Cluster] }), len(doubted) > 0
}

func (dr *Driver) gatherNewcomer(roll rules.Roll) rules.Newcomer {
	listed := slices.DeleteFunc(inFamily(dr.peers.ConfiguredAddresses(), dr.peers.Gossip.Advertised()), dr.isOwnAddr)
	n := rules.Newcomer{
		Age: time.Since(dr.rollCall.began), Recorded: dr.witness.LastSeen().User(), Listed: len(listed), Found: make(map[wire.UUID]int),
		TriedAll: roll.Fresh && !roll.IsPending() && !slices.ContainsFunc(roll.Entries, rules.Entry.IsFailedLookup),
	}
	clusterAt := dr.peers.Gossip.ClustersByAddr()
	for _, e := range roll.Entries {
		if e.Presence == rules.Foreign {
			clusterAt[e.Addr] = e.Answer.Welcome.Cluster
		}
	}
	for _, addr := range listed {
		if cluster := clusterAt[addr]; !cluster.IsZero() && !dr.ended.HasEnded(cluster) {
			n.Found[cluster]++
		}
	}
	return n
}
