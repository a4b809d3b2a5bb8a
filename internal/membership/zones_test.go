package membership

import (
	"testing"

	"github.com/godistlock/distlock/internal/gossip"
)

func TestAProcessWithoutAZoneHasThatOfItsNode(t *testing.T) {
	const zone, node, otherNode gossip.FailureDomain = 1, 2, 3
	zones := zonesOfNodes([]gossip.Member{{Meta: gossip.Meta{Zone: node, PlatformZone: zone}}, {Meta: gossip.Meta{PlatformZone: zone}}})
	for on, want := range map[gossip.FailureDomain]gossip.FailureDomain{node: zone, otherNode: otherNode, 0: 0} {
		if got := zones.zoneOf(gossip.Member{Meta: gossip.Meta{Zone: on}}); got != want {
			t.Errorf("on node %d, the zone is %d, want %d", on, got, want)
		}
	}
}
