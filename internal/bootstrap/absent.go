package bootstrap

import (
	"maps"
	"slices"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/wire"
)

// Gossip lists a dead process as alive for seconds, and a deployment that fails leaves many behind.
// A process that founds a cluster would wait for their invitations, and invite them. So it probes
// the processes that discovery no longer lists, and leaves out those that do not answer. A mistake
// costs nothing, because a process that was left out joins afterwards.

// maxUnlistedProbes bounds the processes that a founder asks in one round.
const maxUnlistedProbes = 32

// absentees are the processes that gossip lists as alive, and that have not answered.
// Only the driver loop uses it.
type absentees struct {
	answers map[wire.UUID]probeResult // by instance
	asking  bool
	askedAt time.Time
}

type probeResult struct {
	isAbsent bool
	at       time.Time
}

// askUnlisted begins to ask the processes without an open cluster that are not listed, each once in
// the time that gossip needs to notice a death.
func (dr *Driver) askUnlisted() {
	a := &dr.absentees
	listing, _ := dr.peers.Listing()
	listFollowsProcesses := len(listing.Addrs) > len(listing.Fixed)
	isWaiting := dr.rollCall != nil && time.Since(dr.rollCall.began) >= callEvery && !dr.witness.Decides()
	isDue := !a.asking && time.Since(a.askedAt) >= callEvery
	if !listFollowsProcesses || !isWaiting {
		clear(a.answers) // nothing would correct them
		return
	}
	if !isDue {
		return
	}
	members := dr.peers.Gossip.Members()
	maps.DeleteFunc(a.answers, func(instance wire.UUID, _ probeResult) bool { return !hasInstance(members, instance) })
	listed := slices.Sorted(slices.Values(listing.Addrs))
	var unlisted []gossip.Member
	for _, m := range members {
		_, isListed := slices.BinarySearch(listed, m.Addr)
		switch {
		case isListed, m.Open, !dr.isOtherLive(m):
			delete(a.answers, m.Instance)
		case time.Since(a.answers[m.Instance].at) >= base.GossipDelay && len(unlisted) < maxUnlistedProbes:
			unlisted = append(unlisted, m)
		}
	}
	a.asking, a.askedAt = true, time.Now()
	dr.host.Go(func() { // ends with the timeout of the probes
		answers := dr.prober.Ask(dr.ctx, Question{Limit: base.CallTimeout}, anyoneAt(addrsOf(unlisted))...)
		_ = dr.onLoop(dr.ctx, func() error { // fails only with the node
			for i, m := range unlisted {
				a.answers[m.Instance] = probeResult{isAbsent: !answers[i].IsFrom(m.Instance), at: time.Now()}
			}
			a.asking = false
			return nil
		})
	})
}

// has reports whether m has not answered.
func (a *absentees) has(m gossip.Member) bool { return a.answers[m.Instance].isAbsent && !m.Open }
