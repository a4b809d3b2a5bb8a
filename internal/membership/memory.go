package membership

import (
	"github.com/godistlock/distlock/internal/gossip"
	"github.com/godistlock/distlock/internal/leader"
)

// MemoryLimits returns the MaxState of each voter and standby that has announced one.
func (mg *Manager) MemoryLimits(term *leader.Term) (limits []leader.MemoryLimit) {
	roles, _ := term.Replica.Roles()
	members := mg.peers.Gossip.Members()
	for _, m := range members {
		if _, isServer := roles[m.Server]; !isServer || m.MaxState == 0 {
			continue
		}
		if latest, _ := gossip.LatestInstance(m.Server, members); latest.Instance == m.Instance {
			limits = append(limits, leader.MemoryLimit{Member: m.Name, Limit: m.MaxState})
		}
	}
	return limits
}
