package membership

import (
	"cmp"

	"github.com/godistlock/distlock/internal/gossip"
)

// On Kubernetes, Config.Zone is the name of the node, and the Platform reports the real zone later.
// Gossip has both, so a leader of an earlier release still spreads the voters over the nodes.

// nodeZones has the zone of each node on which a process has reported one.
type nodeZones map[gossip.FailureDomain]gossip.FailureDomain

func zonesOfNodes(members []gossip.Member) nodeZones {
	zones := make(nodeZones)
	for _, m := range members {
		if m.Zone != 0 && m.PlatformZone != 0 {
			zones[m.Zone] = m.PlatformZone
		}
	}
	return zones
}

// zoneOf returns the zone of m. A process that reports none has that of a neighbor on its node.
// Otherwise the two would seem to be in different zones, and both could get a vote.
func (z nodeZones) zoneOf(m gossip.Member) gossip.FailureDomain {
	return cmp.Or(m.PlatformZone, z[m.Zone], m.Zone)
}
