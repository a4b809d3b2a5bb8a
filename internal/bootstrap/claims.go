package bootstrap

import (
	"maps"
	"math/rand/v2"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/bootstrap/rules"
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/wire"
)

// Gossip is only a hint, because a packet may be late. A founder gives up its unopened cluster for
// another cluster that is open or has a leader. So such a claim counts only after its sender has
// confirmed it in a call. Other processes give up nothing: they wait, and ask the leader
// (pollRaftStatus).

const (
	confirmEvery = base.PollInterval // minimum interval between two calls
	// confirmedFor is how long a confirmation is valid. It is short, because the cluster may end.
	confirmedFor = 3 * time.Second
)

// claims records the confirmed claims. Only the driver loop uses it.
type claims struct {
	confirmed map[rules.Claim]time.Time
	asked     time.Time
}

// confirmedOnly returns a copy of members without the unconfirmed claims about clusters other than
// own. It begins to ask one of the processes that make such claims.
func (dr *Driver) confirmedOnly(members []gossip.Member, own wire.UUID) (out []gossip.Member) {
	c := &dr.claims
	maps.DeleteFunc(c.confirmed, func(_ rules.Claim, at time.Time) bool { return time.Since(at) >= confirmedFor })
	var claimants []gossip.Member
	for _, m := range members {
		makesClaim := m.Open || m.Leader
		if gossip.IsLive(m) && m.Cluster != own && makesClaim {
			claimants = append(claimants, m)
			if _, ok := c.confirmed[claimOf(m)]; !ok {
				m.Open, m.Leader = false, false
			}
		}
		out = append(out, m)
	}
	if len(claimants) > 0 && time.Since(c.asked) >= confirmEvery {
		c.asked = time.Now()
		m := claimants[rand.IntN(len(claimants))]
		dr.host.Go(func() { dr.confirmClaim(m) }) // ends with the timeout of the call
	}
	return out
}

// confirmClaim records the claim of m if m confirms it.
func (dr *Driver) confirmClaim(m gossip.Member) {
	answer := dr.prober.askAt(dr.ctx, dr.prober.whoLeads(), m.Addr)
	if !claimOf(m).IsConfirmed(m.Instance, answer) {
		return
	}
	_ = dr.onLoop(dr.ctx, func() error { // fails only when the node ends
		dr.claims.confirmed[claimOf(m)] = time.Now()
		dr.step(dr.view())
		return nil
	})
}

func claimOf(m gossip.Member) rules.Claim { return rules.Claim{Cluster: m.Cluster, Open: m.Open} }
