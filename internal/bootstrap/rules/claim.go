package rules

import "github.com/godistlock/distlock/internal/wire"

// Claim is what gossip says of another cluster: that it is open, or else that it has a leader.
type Claim struct {
	Cluster wire.UUID
	Open    bool
}

// IsConfirmed reports whether the instance that makes c has confirmed it with a. A member of an
// open cluster does so by declining a caller from another cluster.
func (c Claim) IsConfirmed(instance wire.UUID, a Answer) bool {
	if p := a.Process(); p.Instance != instance || p.Cluster != c.Cluster {
		return false
	}
	return a.Outcome == Declined || !c.Open && a.Leader.Leads
}
