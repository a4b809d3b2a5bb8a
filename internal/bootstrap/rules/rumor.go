package rules

import "github.com/godistlock/distlock/internal/wire"

// Rumor is an unconfirmed claim from gossip about another cluster: that it has formed or, if Open
// is false, that it has a leader.
type Rumor struct {
	Cluster wire.UUID
	Open    bool
}

// IsConfirmed reports whether a, the result of probing the instance that spread r, confirms the
// rumor. A member of a formed cluster confirms it by declining a caller from another cluster.
func (r Rumor) IsConfirmed(instance wire.UUID, a ProbeResult) bool {
	if p := a.Process(); p.Instance != instance || p.Cluster != r.Cluster {
		return false
	}
	return a.Outcome == Declined || !r.Open && a.Leader.Leads
}
