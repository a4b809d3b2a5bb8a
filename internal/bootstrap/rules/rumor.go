package rules

import "github.com/godistlock/distlock/internal/wire"

// Rumor is what gossip says of another cluster: that it is open, or else that it has a leader.
type Rumor struct {
	Cluster wire.UUID
	Open    bool
}

// IsConfirmed reports whether the instance that spreads r has confirmed it with a. A member of an
// open cluster does so by declining a caller from another cluster.
func (r Rumor) IsConfirmed(instance wire.UUID, a Answer) bool {
	if p := a.Process(); p.Instance != instance || p.Cluster != r.Cluster {
		return false
	}
	return a.Outcome == Declined || !r.Open && a.Leader.Leads
}
