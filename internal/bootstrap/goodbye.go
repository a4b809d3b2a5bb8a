package bootstrap

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/membership"
	"github.com/godistlock/distlock/internal/wire"
)

// A process that leaves sends a goodbye: its server will never vote or lead again, and its locks
// have ended. A goodbye proves that the server is gone, so other processes need not wait for it.
// See recovery.go.

const (
	maxNotified = 64  // processes that SayGoodbye or checkStoredCluster calls
	maxAsked    = 256 // calls in one round, summed over the whole fleet
	minAsked    = 2   // minimum number of calls of one process in a round
)

// Departure says in which state a process leaves its cluster. That decides who needs its goodbye.
type Departure uint8

// The departures.
const (
	ClusterMayEnd Departure = iota // the founders of a next cluster may need the goodbye
	ClusterGoesOn                  // the cluster has a leader, and does not need this process
)

// SayGoodbye stops this process's Raft traffic permanently. Then it sends its own goodbye, and the
// goodbyes that it has received, to the members that run Raft and to the configured addresses. It
// does nothing with a DataDir, because only an in-memory server never comes back.
func (pr *Prober) SayGoodbye() { pr.SayGoodbyeWithin(membership.GoodbyeTimeout, ClusterMayEnd) }

// SayGoodbyeWithin is SayGoodbye with a timeout and a Departure that the caller chooses.
func (pr *Prober) SayGoodbyeWithin(timeout time.Duration, departure Departure) {
	if pr.cfg.Dir != "" {
		return
	}
	pr.raft.mute(true)
	pr.goodbyes.Add(pr.identity.ServerID())
	// The goodbye is sent even if the context of Leave has ended.
	ctx, cancel := context.WithTimeout(pr.ctx, timeout)
	defer cancel()
	body := pr.goodbyes.Encode()
	var to []gossip.Member
	for _, m := range pr.peers.Gossip.Members() {
		if pr.isOtherLive(m) && runsRaft(m) {
			to = append(to, m)
		}
	}
	staying := slices.DeleteFunc(slices.Clone(to), func(m gossip.Member) bool { return m.Leaving })
	// With a witness, no recovery depends on the goodbye of a process without a role.
	if departure == ClusterGoesOn && pr.cfg.Witness != nil && len(staying) > 0 {
		to = staying
	} else {
		to = pr.addFounders(ctx, to, timeout/2) // a process that stops has little time
	}
	pr.peers.ForEach(to[:min(len(to), maxNotified)], func(m gossip.Member) {
		if _, err := pr.peers.CallAddr(ctx, m.Addr, wire.UUID{}, wire.CallGoodbye, body); err != nil {
			pr.cfg.Logger.Debug("the goodbye was not delivered", "addr", m.Addr, "error", err)
		}
	})
}

// addFounders adds the addresses at which a next cluster may start to members. It waits at most
// limit for their lookup.
func (pr *Prober) addFounders(ctx context.Context, members []gossip.Member, limit time.Duration) []gossip.Member {
	pr.peers.RefreshSeeds(ctx, limit)
	for _, addr := range pr.peers.FounderAddresses() {
		if !slices.ContainsFunc(members, func(m gossip.Member) bool { return m.Addr == addr }) {
			members = append(members, gossip.Member{Meta: gossip.Meta{Addr: addr}})
		}
	}
	return members
}

// askForGoodbyes asks some live processes which servers have said goodbye. This process may have
// missed a goodbye while it was partitioned or paused.
func (pr *Prober) askForGoodbyes() {
	live := slices.DeleteFunc(slices.Clone(pr.peers.Gossip.Members()), func(m gossip.Member) bool { return !pr.isOtherLive(m) })
	ctx, cancel := context.WithTimeout(pr.ctx, base.ProbeTimeout+pr.peers.DialDelay())
	defer cancel()
	pr.peers.ForEach(pr.sample(live), func(m gossip.Member) {
		body, err := pr.peers.CallAddr(ctx, m.Addr, wire.UUID{}, wire.CallGoodbye, pr.goodbyes.Encode())
		if err != nil {
			return
		}
		if servers, err := DecodeGoodbyes(body); err == nil {
			pr.goodbyes.Add(servers...)
		}
	})
}

// sample shuffles members and returns a few of them. The sample is smaller in a large fleet,
// because all processes ask at once when they lose their leader.
func (pr *Prober) sample(members []gossip.Member) []gossip.Member {
	rand.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	return members[:min(len(members), max(minAsked, maxAsked/pr.peers.Gossip.Size()))]
}
